import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import type { CommandEnd, CommandRun } from '../../../base/command.ts'
import { environmentWith } from '../../../base/environment.ts'
import { unlessAborted, withDeadline } from '../../../base/time-limit.ts'

/** How long the engine's client has to exit once its input has ended. */
const CLOSE_TIMEOUT_MS = 5_000
/** The exit codes by which engines report a program that is missing from the container, or cannot run. */
const BAD_COMMAND_CODES = [126, 127]

// The shell leads a process group. Its input ends with the daemon, so nothing outlives that either.
const SET_UP = "trap '' TERM; trap 'kill -KILL -$$' EXIT\n"
const END_COMMAND = 'kill -TERM -$$ 2>/dev/null\n'
/**
 * The trap makes the shell outlive its command and reap it, which a container's first process often would not. The
 * command is in a variable, or `pgrep -f server` would find this shell.
 */
const RUN_LINE = 'trap exit TERM; eval "$FLEET_CHECK"'

const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`

function scriptOf(command: CommandRun['command']): string {
  if (typeof command === 'string') return `export FLEET_CHECK=${quote(command)}; exec /bin/sh -c ${quote(RUN_LINE)}`
  const isLine = command.length === 3 && command[0] === '/bin/sh' && command[1] === '-c'
  return isLine ? scriptOf(command[2]!) : `exec ${command.map(quote).join(' ')}`
}

/**
 * A shell that stays in a container and runs the probes of one check. An `exec` for each probe would cost about 100 ms
 * of processor time, could not be ended at its timeout, and through podman's socket leaves two processes for five minutes.
 */
export class CheckSession {
  /** `no-shell`: the container has no /bin/sh. */
  state: 'open' | 'closed' | 'no-shell' = 'open'
  private readonly client: ChildProcessWithoutNullStreams
  /** Ends each command's output, followed by three digits: its exit code plus 100. */
  private readonly marker = randomBytes(12).toString('hex')
  private unread = Buffer.alloc(0)
  private running: { readonly onOutput: CommandRun['onOutput']; resolve(end: CommandEnd): void } | undefined
  private lastEnd: Promise<CommandEnd> | undefined

  /** The session lasts until `life` aborts, or the container stops. */
  constructor(
    engine: string,
    container: string,
    private readonly life: AbortSignal,
  ) {
    const options = { cwd: '/', env: environmentWith({}) }
    this.client = spawn(engine, ['exec', '--interactive', container, '/bin/sh'], options)
    this.client.on('error', error => this.exited({ end: 'not-run', error }))
    this.client.once('close', (code, by) => this.exited({ end: 'exited', code: code === 0 ? 1 : code, by }))
    this.client.stdout.on('data', chunk => this.read(chunk))
    this.client.stderr.on('data', chunk => this.running?.onOutput('stderr', chunk))
    this.client.stdin.on('error', () => undefined).write(SET_UP)
    life.addEventListener('abort', this.close)
  }

  /** Like `runCommand`, for one command at a time. */
  readonly run = ({ command, timeout, signal, onOutput }: CommandRun): Promise<CommandEnd> =>
    withDeadline(signal, timeout, async limit => {
      if (this.lastEnd !== undefined) await unlessAborted(this.lastEnd, limit)
      // A command that ignores SIGTERM is killed with the shell.
      if (this.running !== undefined) this.close()
      const end = this.state === 'open' ? await unlessAborted(this.start(command, onOutput), limit) : undefined
      this.client.stdin.write(END_COMMAND)
      return end ?? { end: signal.aborted ? 'cancelled' : 'timeout' }
    })

  private start(command: CommandRun['command'], onOutput: CommandRun['onOutput']): Promise<CommandEnd> {
    this.client.stdin.write(`wait; { (trap - TERM; ${scriptOf(command)}) 2>&1; echo ${this.marker}$(($? + 100)); } &\n`)
    this.lastEnd = new Promise(resolve => {
      this.running = { onOutput, resolve }
    })
    return this.lastEnd
  }

  private read(chunk: Buffer): void {
    const bytes = Buffer.concat([this.unread, chunk])
    const found = new RegExp(`${this.marker}(\\d{3})\n`).exec(bytes.toString('latin1'))
    // Hold back what may be the start of the marker.
    const length = found?.index ?? Math.max(bytes.lastIndexOf('\n') + 1, bytes.length - this.marker.length - 3)
    this.running?.onOutput('stdout', bytes.subarray(0, length))
    this.unread = bytes.subarray(found === null ? length : bytes.length)
    if (found !== null) this.finish({ end: 'exited', code: Number(found[1]) - 100, by: null })
  }

  private finish(end: CommandEnd): void {
    this.running?.resolve(end)
    this.running = undefined
  }

  private exited(end: CommandEnd): void {
    this.life.removeEventListener('abort', this.close)
    this.state = end.end === 'exited' && BAD_COMMAND_CODES.includes(end.code ?? 0) ? 'no-shell' : 'closed'
    this.finish(end)
  }

  private readonly close = (): void => {
    this.state = 'closed'
    this.client.stdin.end()
    setTimeout(() => this.client.kill('SIGKILL'), CLOSE_TIMEOUT_MS).unref()
  }
}
