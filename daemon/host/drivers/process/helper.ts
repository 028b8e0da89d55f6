import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { environmentWith } from '../../../base/environment.ts'
import { prepareSpawn, type Stdio } from '../../../base/spawn.ts'

/** The directory of the helper programs: beside the daemon's bundle, or dist/ when running from source. */
const DIRECTORY = import.meta.url.endsWith('.ts') ? '../../../../dist' : '.'
/** Node flags and variables that minimize a helper process's memory use. */
const NODE_FLAGS = ['--max-semi-space-size=1', '--single-threaded-gc', '--v8-pool-size=1']
const NODE_VARIABLES = { UV_THREADPOOL_SIZE: '1', MALLOC_ARENA_MAX: '1' }
/** Variables to unset for helpers, which never use TLS. Parsing extra CA certificates doubles Node's startup cost. */
const UNUSED_VARIABLES = { NODE_EXTRA_CA_CERTS: undefined }

export const helperCommand = (file: string): string[] => [
  process.execPath,
  ...NODE_FLAGS,
  fileURLToPath(new URL(`${DIRECTORY}/${file}`, import.meta.url)),
]

/** Starts one of fleetd's helper programs, which keep running after the daemon exits. */
export async function spawnHelper(
  file: string,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  stdio: Stdio,
): Promise<ChildProcess> {
  const spawn = await prepareSpawn({
    command: [...helperCommand(file), ...args],
    env: { ...environmentWith({ ...NODE_VARIABLES, ...env }), ...UNUSED_VARIABLES },
    cwd: '/',
  })
  const child = spawn(stdio)
  child.unref()
  await once(child, 'spawn')
  return child
}
