import { spawn } from 'node:child_process'
import type { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError } from '../../../protocol/errors.ts'
import { nameOf, type SshTarget } from './address.ts'
import { remoteCommand } from './command.ts'

export interface SshOptions {
  /** The environment in which ssh is found and run. */
  readonly env?: NodeJS.ProcessEnv | undefined
  /** More arguments for ssh itself. */
  readonly flags?: readonly string[] | undefined
  /** Aborting this signal kills the ssh process. */
  readonly signal: AbortSignal
}

/** A shell script that runs on another host. */
export interface RemoteScript {
  readonly stdin: Writable
  readonly stdout: Readable
  /** Resolves when ssh exits: with an error if ssh or the script failed, and otherwise with undefined. */
  readonly ended: Promise<FleetError | undefined>
  /** Waits for the script's `READY` line and returns its words. Discards earlier output, such as a login banner. */
  ready(): Promise<string[]>
  stop(): Promise<void>
}

/** The first word of the line that a script prints when it has started. */
export const READY = 'fleetctl-ready'
const READY_LINE = new RegExp(`${READY}(.*)\n`)
const MAX_KEPT_CHARS = 16_384
const MAX_ERROR_LINES = 20
/** The exit code for a failure of ssh itself. All other codes come from the remote command. */
const SSH_FAILED = 255
/** How long to wait for stderr to close after ssh exits. A ProxyCommand or ControlPersist master may keep it open. */
const LAST_OUTPUT_MS = 200
const KILL_AFTER_MS = 2_000

const SETTINGS = [
  // Ignore port forwarding and RemoteCommand in the user's ssh config. They are meant for interactive logins, and would
  // break the script.
  'ClearAllForwardings=yes',
  'RemoteCommand=none',
  // Without these, a host that is down or vanishes would hang the command.
  'ConnectTimeout=20',
  'ServerAliveInterval=15',
].flatMap(setting => ['-o', setting])

/**
 * Runs `script` with sh on the target, with `args` as $1 and so on. The arguments are visible to all users of this
 * machine and of the target.
 */
export function startScript(
  target: SshTarget,
  script: string,
  args: readonly string[],
  { env, flags = [], signal }: SshOptions,
): RemoteScript {
  signal.throwIfAborted()
  const command = remoteCommand(script, args)
  const login = [...(target.user ? ['-l', target.user] : []), ...(target.port ? ['-p', String(target.port)] : [])]
  const child = spawn('ssh', ['-T', ...flags, ...SETTINGS, ...login, '--', target.host, command], { env })
  const kill = (): void => {
    child.kill()
    setTimeout(() => child.kill('SIGKILL'), KILL_AFTER_MS).unref()
  }
  signal.addEventListener('abort', kill, { once: true })
  let stderr = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr = (stderr + text).slice(-MAX_KEPT_CHARS)
  })
  // Ignore write errors. They only occur once ssh has exited, and `ended` reports the cause.
  child.stdin.on('error', () => undefined)
  const closed = new Promise(done => child.once('close', done))
  const ended = new Promise<FleetError | undefined>(done => {
    child.on('error', error => done(cannotStart(error)))
    child.once('exit', async code => {
      await Promise.race([closed, sleep(LAST_OUTPUT_MS, undefined, { ref: false })])
      done(code === 0 ? undefined : failure(target, code, stderr))
    })
  }).finally(() => {
    signal.removeEventListener('abort', kill)
    for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy()
  })
  const endedEarly = async (): Promise<never> => {
    const error = await ended
    signal.throwIfAborted()
    throw (
      error ??
      failure(target, 0, `${stderr}\nthe SSH login did not run the command; the user needs a shell on that host`)
    )
  }
  return {
    stdin: child.stdin,
    stdout: child.stdout,
    ended,
    ready: () => Promise.race([readyLine(child.stdout), endedEarly()]),
    async stop() {
      kill()
      await ended
    },
  }
}

function readyLine(stdout: Readable): Promise<string[]> {
  return new Promise(done => {
    let seen = ''
    stdout.on('data', function onData(chunk: Buffer) {
      seen = seen.slice(-MAX_KEPT_CHARS) + chunk.toString('latin1')
      const match = READY_LINE.exec(seen)
      if (match === null) return
      stdout.off('data', onData).pause()
      stdout.unshift(Buffer.from(seen.slice(match.index + match[0].length), 'latin1'))
      done(match[1]!.trim().split(' '))
    })
  })
}

function cannotStart(cause: NodeJS.ErrnoException): FleetError {
  const why = cause.code === 'ENOENT' ? 'it is not on the PATH; install the OpenSSH client' : cause.message
  return new FleetError('unavailable', `cannot run ssh: ${why}`, { cause })
}

function failure(target: SshTarget, code: number | null, stderr: string): FleetError {
  const lines = stderr
    .split(/[\r\n]+/)
    .map(line => line.trim())
    .filter(line => /\w/.test(line))
    .slice(-MAX_ERROR_LINES)
  const output = lines.join('; ').replaceAll(/[.:];/g, ';') || `exit code ${code ?? 'unknown'}`
  const isOfSsh = code === SSH_FAILED || code === null
  return new FleetError(
    'unavailable',
    `${isOfSsh ? `ssh to ${nameOf(target)} failed` : `on ${nameOf(target)}`}: ${output}`,
  )
}
