import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const DATA_BYTES = 1024 * 1024

/** Writes a new version of a small app (a web server plus 1 MiB of data), and returns its `run` section. */
export function writeSmallApp(tree: string, port: number, checkInterval: string): object {
  mkdirSync(tree, { recursive: true })
  writeFileSync(join(tree, 'data'), randomBytes(DATA_BYTES))
  writeFileSync(
    join(tree, 'server.cjs'),
    `require('node:http').createServer((_, response) => response.end()).listen(${port}, '127.0.0.1')\n`,
  )
  return {
    command: [process.execPath, 'server.cjs'],
    checks: [{ http: `http://127.0.0.1:${port}/`, interval: checkInterval }],
  }
}
