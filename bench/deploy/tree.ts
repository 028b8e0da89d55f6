import { execFile } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'

const NODE_MODULES = resolve(import.meta.dirname, '../../node_modules')
/** The file that the second version changes, in the middle of the tree. */
const CHANGED = 'copy0/pino/pino.js'
/** The distance between the bytes that are altered to make each copy unique. It is below the minimum chunk size. */
const MARK_EVERY_BYTES = 8 * 1024

export const run = promisify(execFile)

/** Makes `copies` copies of this project's node_modules. They share no chunk, so none is cheaper to deploy. */
export async function writeTree(tree: string, copies: number): Promise<{ files: number; bytes: number }> {
  mkdirSync(tree, { recursive: true })
  const total = { files: 0, bytes: 0 }
  for (let copy = 0; copy < copies; copy++) {
    const root = join(tree, `copy${copy}`)
    await run('cp', ['-a', `${NODE_MODULES}/.`, root])
    for (const entry of readdirSync(root, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue
      const path = join(entry.parentPath, entry.name)
      total.files += 1
      total.bytes += statSync(path).size
      if (copy > 0) writeFileSync(path, marked(readFileSync(path), copy))
    }
  }
  await run('sync')
  return total
}

function marked(content: Buffer, copy: number): Buffer {
  for (let at = 0; at < content.byteLength; at += MARK_EVERY_BYTES) content[at]! ^= copy
  return content
}

export async function changeOneFile(tree: string): Promise<void> {
  appendFileSync(join(tree, CHANGED), '// changed\n')
  await run('sync')
}

/** Times `rsync -a` plus `sync`, in seconds. Unchanged files are hard-linked from `previous`, if given. */
export async function rsync(tree: string, to: string, previous?: string): Promise<number> {
  await run('sync')
  const began = performance.now()
  await run('rsync', ['-a', ...(previous === undefined ? [] : [`--link-dest=${previous}`]), `${tree}/`, to])
  await run('sync')
  return (performance.now() - began) / 1000
}
