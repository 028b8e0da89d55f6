import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readlinkSync } from 'node:fs'
import { relative } from 'node:path'
import { text } from 'node:stream/consumers'
import { openBeneath } from '../../../rollout/index.ts'
import { prepareSpawn } from '../../base/spawn.ts'
import { untilAborted } from '../../base/time-limit.ts'
import { resolved } from '../drivers/index.ts'

export interface DirectorySize {
  readonly bytes: number
  /** Whether some of it could not be read. */
  readonly isPartial: boolean
  /** The path without links. Undefined if there is nothing at the path. */
  readonly realPath?: string
}

/**
 * Measures the disk space of `path` with du, which follows no link and here stays on one file system. `root` is the
 * outermost directory around `path` that an app can write to. Only an operator can make that a link, so it is followed.
 */
export async function directorySize(path: string, root: string, signal: AbortSignal): Promise<DirectorySize> {
  const handle = openBeneath(await untilAborted(resolved(root), signal), relative(root, path))
  if (handle === undefined) return { bytes: 0, isPartial: false }
  try {
    const realPath = readlinkSync(handle.path)
    if (!handle.info.isDirectory()) return { bytes: 512 * handle.info.blocks, isPartial: false, realPath }
    const launch = { command: ['du', '-skx'], env: { PATH: process.env.PATH, LC_ALL: 'C' }, cwd: handle.path }
    return { ...(await totalOf((await prepareSpawn(launch))(['ignore', 'pipe', 'pipe']), signal)), realPath }
  } finally {
    handle.close()
  }
}

async function totalOf(du: ChildProcess, signal: AbortSignal): Promise<DirectorySize> {
  let isPartial = false
  // du also complains of files that vanish while it looks.
  du.stderr?.on('data', (errors: Buffer) => (isPartial ||= errors.includes('Permission denied')))
  try {
    const [output] = await Promise.all([text(du.stdout!), once(du, 'close', { signal })])
    const kibibytes = Number.parseInt(output, 10)
    if (Number.isNaN(kibibytes)) throw new Error(`du ended with ${du.signalCode ?? `exit code ${du.exitCode}`}`)
    return { bytes: 1024 * kibibytes, isPartial }
  } finally {
    du.kill('SIGKILL')
  }
}
