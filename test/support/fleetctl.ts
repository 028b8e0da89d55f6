import { Readable, Writable } from 'node:stream'
import type { Terminal } from '../../cli/context.ts'
import { run } from '../../cli/run.ts'

export interface Run {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

export interface RunOptions {
  /** The command's whole environment. */
  readonly env: NodeJS.ProcessEnv
  /** Interrupts the command, as Ctrl-C does. */
  readonly signal?: AbortSignal
  /** Makes standard error a terminal, where fleetctl prints hints. */
  readonly isStderrTty?: boolean
  /** Called after each write, with all the output so far. */
  readonly onStdout?: (text: string, interrupt: () => void) => void
}

/** Runs a fleetctl command in this process, with no input. Starting Node would take far longer. */
export async function runFleetctl(args: readonly string[], options: RunOptions): Promise<Run> {
  const { env, signal, isStderrTty, onStdout } = options
  const interrupted = new AbortController()
  const interrupt = (): void => interrupted.abort(new Error('interrupted'))
  const out = { stdout: '', stderr: '' }
  const collector = (name: keyof typeof out): Writable =>
    new Writable({
      write(part: Buffer, _, done) {
        out[name] += part
        if (name === 'stdout') onStdout?.(out.stdout, interrupt)
        done()
      },
    })
  const stderr = Object.assign(collector('stderr'), { isTTY: isStderrTty })
  const terminal = { stdout: collector('stdout'), stderr, stdin: Readable.from([]), env }
  const stopped = signal === undefined ? interrupted.signal : AbortSignal.any([signal, interrupted.signal])
  const code = await run(args, terminal as unknown as Terminal, stopped)
  return { code, ...out }
}
