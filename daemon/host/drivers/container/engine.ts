import { execFile } from 'node:child_process'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { FleetError } from '../../../../protocol/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import type { IdMap } from './id-map.ts'
import { stopCommandOf } from './stop-command.ts'

const CALL_TIMEOUT_MS = 60_000
const MAX_OUTPUT_BYTES = 4 * 1024 * 1024
const REMOVAL_WAIT_MS = 5_000
const REMOVAL_POLL_MS = 200
const NOT_RUNNING = /no such container|container state improper/i

export interface Engine {
  readonly name: 'podman' | 'docker'
  readonly version: string
  readonly isRootless: boolean
  /** Whether podman is used through its socket. */
  readonly isRemote?: boolean
  /** Whether podman's networks use the CNI plugins instead of netavark. */
  readonly usesCni?: boolean
  readonly canLimit: { readonly memory: boolean; readonly cpus: boolean }
  readonly cores: number | undefined
  /** The OCI runtimes that Docker knows. */
  readonly runtimes?: readonly string[] | undefined
  /** The slice for containers, if the engine's default would let systemd stop them early in a shutdown. */
  readonly slice?: string
  /** Set under Docker's `--userns-remap`. */
  readonly idMap?: IdMap | undefined
}

interface CallOptions {
  readonly stdin?: Readable
  readonly signal?: AbortSignal | undefined
  readonly timeoutMs?: number
}

/** Runs the engine's client with the daemon's own environment. Throws `unavailable` with the client's error. */
export const call = (
  { name }: Pick<Engine, 'name'>,
  args: readonly string[],
  options: CallOptions = {},
): Promise<Buffer> => run(`${name} ${args[0]}`, [name, ...args], options)

function run(operation: string, [program, ...args]: readonly string[], options: CallOptions): Promise<Buffer> {
  const { stdin, signal, timeoutMs = CALL_TIMEOUT_MS } = options
  const limits = { timeout: timeoutMs, maxBuffer: MAX_OUTPUT_BYTES, killSignal: 'SIGKILL', signal } as const
  const setting = { ...limits, cwd: '/', env: environmentWith({}), encoding: 'buffer' } as const
  return new Promise((resolve, reject) => {
    const child = execFile(program!, args, setting, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout)
      if (signal?.aborted) return reject(signal.reason)
      const said = stderr.toString().trim().split('\n').slice(-3).join(' ').slice(-1000)
      const why = error.killed
        ? `no answer within ${timeoutMs / 1000} s`
        : said || `it exited with ${error.signal ?? `code ${error.code}`}`
      reject(new FleetError('unavailable', `"${operation}" failed: ${why}`, { cause: error }))
    })
    // Ignore pipe errors: if the input is cut short, the engine's client fails with its own error.
    if (stdin !== undefined && child.stdin) pipeline(stdin, child.stdin).catch(() => undefined)
    else child.stdin?.end()
  })
}

export const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  )

/** Sends a container its stop signal, then kills the container after `graceMs`. Does nothing if it is not running. */
export async function stopContainer(engine: Pick<Engine, 'name'>, name: string, graceMs: number): Promise<void> {
  const command = stopCommandOf(engine.name, name, graceMs)
  await run(`${engine.name} stop`, command, { timeoutMs: graceMs + CALL_TIMEOUT_MS }).catch((error: Error) => {
    if (!NOT_RUNNING.test(error.message)) throw error
  })
}

/** Stops a container within `graceMs` and removes it. Throws if the removal cannot be confirmed. */
export async function removeContainer(engine: Engine, name: string, graceMs: number): Promise<void> {
  const exists = async (): Promise<boolean> =>
    (await call(engine, ['ps', '--all', '--quiet', `--filter=name=^/?${name}$`])).toString().trim() !== ''
  if (!(await exists())) return
  // Tolerate failures of `stop` and `rm`, because a container started with --rm may be removing itself.
  await succeeds(stopContainer(engine, name, graceMs))
  const deadline = performance.now() + REMOVAL_WAIT_MS
  for (;;) {
    try {
      await call(engine, ['rm', '--force', '--volumes', name])
      return
    } catch (error) {
      if (!(await exists())) return
      if (performance.now() > deadline) throw error
      await delay(REMOVAL_POLL_MS)
    }
  }
}

/**
 * Whether the last run of a container was ended from outside, as when Docker restarts, or never began. Docker forgets
 * its events in a restart, so a run counts only if its end is on record. Podman has no daemon that could end one.
 */
export async function wasInterrupted(engine: Engine, name: string): Promise<boolean> {
  if (engine.name !== 'docker') return false
  const window = ['--since=1', `--until=${Date.now() / 1000}`]
  const filters = [`container=${name}`, 'event=create', 'event=kill', 'event=die'].map(each => `--filter=${each}`)
  const output = await call(engine, [
    'events',
    ...window,
    ...filters,
    '--format={{.Actor.Attributes.name}} {{.Action}}',
  ])
  // The filter also matches the names that begin with this one.
  const events = output
    .toString()
    .split('\n')
    .filter(line => line.startsWith(`${name} `))
  return events.at(-1) !== `${name} die` || events.at(-2) === `${name} kill`
}
