import { randomBytes } from 'node:crypto'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sha256 } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { deploy, expectExit, untilAlive, writeFiles } from './fleet.ts'

let box: Sandbox
let builder: Daemon

beforeAll(async () => {
  box = await sandbox()
  builder = (await box.fleet(2, index => ({ group: index === 0 ? 'ops' : 'web' })))[0]!
  await untilAlive(builder, 2)
})
afterAll(() => box?.close())

/** Creates an app large enough that reading, uploading and unpacking overlap. Its health check verifies every byte. */
function largeApp(name: string): { directory: string; file: object } {
  const parts = Array.from({ length: 120 }, () => randomBytes(200_000))
  const sums = parts.map((bytes, at) => `${sha256(bytes)}  part-${at}\n`).join('')
  const directory = writeFiles(join(box.dir, name), { sums })
  for (const [at, bytes] of parts.entries()) writeFileSync(join(directory, `part-${at}`), bytes)
  const checks = [{ exec: 'sha256sum --quiet -c sums', timeout: '30s', interval: '1h' }]
  return { directory, file: { name, group: 'web', run: { command: 'exec sleep 1000', checks } } }
}

const packs = (): string[] =>
  readdirSync(builder.dir, { recursive: true, encoding: 'utf8' }).filter(path => path.includes('packs/'))

test('deploy uploads a large source directory, but uploads nothing with --dry-run', async () => {
  const { directory, file } = largeApp('shop')
  expectExit(await deploy(builder, directory, file, '--dry-run'), 0)
  expect(packs()).toEqual([])
  // Deploy a new app, so that the upload overlaps with reading the files. The dry run's files are now in the build
  // cache, and would not be read again.
  const other = largeApp('blog')
  expectExit(await deploy(builder, other.directory, other.file), 0)
  expect(packs()).not.toEqual([])
})
