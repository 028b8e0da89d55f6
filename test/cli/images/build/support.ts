import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { openSource } from '../../../../cli/images/build/index.ts'
import { selectionOf } from '../../../../cli/images/build/selection.ts'
import { makeWritable } from '../../../../rollout/index.ts'
import { unpackTree } from '../../../support/unpack.ts'

export const signal: AbortSignal = new AbortController().signal

/** Runs a shell script in `cwd` with umask 022, and returns its output. */
export const sh = (cwd: string, script: string): string =>
  execFileSync('sh', ['-ec', `umask 022\n${script}`], { cwd, encoding: 'utf8', stdio: 'pipe' })

/** Creates a temporary directory and runs `script` in it. The directory is removed when the test ends. */
export function workspace(script = ''): string {
  const dir = mkdtempSync(join(tmpdir(), 'fleetctl-build-'))
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  sh(dir, script)
  return dir
}

export interface Opened {
  readonly warnings: readonly string[]
  bytes(): AsyncIterable<Uint8Array>
}

export async function openAsTree(
  path: string,
  { exclude, include }: { exclude?: string[]; include?: string[] } = {},
): Promise<Opened> {
  const content = await openSource(path, { kind: 'tree', select: selectionOf(exclude, include) }, signal)
  onTestFinished(content.close)
  if (content.kind === 'oci') throw new Error('expected a tree')
  return content
}

export async function hashOf(content: Opened): Promise<string> {
  const hash = createHash('sha256')
  for await (const piece of content.bytes()) hash.update(piece)
  return hash.digest('hex')
}

/** Unpacks an image into a temporary directory with the daemon's own unpacker, and gives its files the image's modes. */
export async function slotOf(content: Opened): Promise<string> {
  const slot = workspace()
  await unpackTree(content.bytes(), slot, signal)
  await makeWritable(slot)
  return slot
}

/** Lists a directory recursively as `MODE PATH` lines, sorted by path. */
export const listingOf = (dir: string): string[] =>
  sh(dir, "find . -mindepth 1 -printf '%m %P\\n' | LC_ALL=C sort -k2").split('\n').slice(0, -1)
