import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { environmentWith } from './environment.ts'
import { SECRET_CONTEXT_BYTES } from './redaction.ts'

/** How long output is still waited for once the command has ended; something that left its group may hold it open. Milliseconds. */
const LAST_OUTPUT = 500
/** Bytes that are read of an output file. */
const END = 4 * 1024 + SECRET_CONTEXT_BYTES

/** Where, as whom and with which environment a command runs. */
export interface Shell {
  readonly cwd: string
  readonly env: Readonly<Record<string, string>>
  /** It does not inherit the daemon's environment. */
  readonly isolated?: boolean
  /** The daemon's own user if absent. */
  readonly account?: { readonly uid: number; readonly gid: number } | undefined
  /** What gets the command line as its last argument. The default is `/bin/sh -c`. */
  readonly interpreter?: readonly string[]
  /** Removes secrets from its output before that is logged or reported. */
  readonly redact?: (output: string) => string
}

export interface CommandRun extends Shell {
  /** A shell command line. */
  readonly command: string
  /** Milliseconds until it and all that it started is killed. */
  readonly timeout: number
  readonly signal: AbortSignal
  /** Given to it to read. Without it there is nothing to read. */
  readonly stdin?: Uint8Array
  /**
   * A file for its output, of which `onOutput` gets the end when it is over: a command that is to outlive this process must not write to a pipe that ends with it
   * (SIGPIPE).
   */
  readonly outputFile?: string
  onStart?(pid: number): void
  onOutput(stream: 'stdout' | 'stderr', chunk: Buffer): void
}

/** How a command ended. `code` null: by a signal, `by`. */
export type CommandEnd =
  | { readonly end: 'exited'; readonly code: number | null; readonly by: NodeJS.Signals | null }
  | { readonly end: 'timeout' | 'cancelled' }
  | { readonly end: 'not-run'; readonly error: Error }

/** Runs a command line with /bin/sh. What it leaves running in its process group ends with it. Never throws. */
export function runCommand(run: CommandRun): Promise<CommandEnd> {
  const { command, cwd, env, timeout, signal, stdin, outputFile, onOutput } = run
  return new Promise(resolve => {
    if (signal.aborted) return resolve({ end: 'cancelled' })
    let killed: 'timeout' | 'cancelled' | undefined
    let output: 'pipe' | number = 'pipe'
    let child: ChildProcess
    try {
      if (outputFile !== undefined) output = openSync(outputFile, 'w+', 0o640)
      const [interpreter = '/bin/sh', ...flags] = run.interpreter ?? ['/bin/sh', '-c']
      child = spawn(interpreter, [...flags, command], {
        cwd,
        env: environmentWith(env, run.isolated),
        uid: run.account?.uid,
        gid: run.account?.gid,
        stdio: [stdin === undefined ? 'ignore' : 'pipe', output, output],
        detached: true,
      })
    } catch (error) {
      // Node throws some of what can go wrong, such as want of memory, and tells the rest by an event.
      if (typeof output === 'number') closeSync(output)
      return resolve({ end: 'not-run', error: error as Error })
    }
    const end = (why?: typeof killed): void => {
      killed ??= why
      if (child.pid === undefined) return
      try {
        process.kill(-child.pid, 'SIGKILL')
      } catch {
        // Nothing of it is left.
      }
    }
    const cancel = (): void => end('cancelled')
    const timer = setTimeout(() => end('timeout'), timeout)
    let lastOutput: NodeJS.Timeout | undefined
    signal.addEventListener('abort', cancel, { once: true })
    if (child.pid !== undefined) run.onStart?.(child.pid)
    child.stdout?.on('data', chunk => onOutput('stdout', chunk))
    child.stderr?.on('data', chunk => onOutput('stderr', chunk))
    // Not every command reads what it is given.
    child.stdin?.on('error', () => undefined)
    child.stdin?.end(stdin)
    let isOver = false
    const finish = (how: CommandEnd): void => {
      // One that could not be started says so twice.
      if (isOver) return
      isOver = true
      clearTimeout(timer)
      clearTimeout(lastOutput)
      signal.removeEventListener('abort', cancel)
      if (typeof output === 'number') {
        onOutput('stdout', endOf(output))
        closeSync(output)
      }
      resolve(how)
    }
    child.once('error', error => finish({ end: 'not-run', error }))
    child.once('exit', () => {
      clearTimeout(timer)
      end()
      lastOutput = setTimeout(() => {
        child.stdout?.destroy()
        child.stderr?.destroy()
        child.stdin?.destroy()
      }, LAST_OUTPUT)
    })
    child.once('close', (code, by) => finish(killed === undefined ? { end: 'exited', code, by } : { end: killed }))
  })
}

function endOf(file: number): Buffer {
  const bytes = Buffer.alloc(END)
  return bytes.subarray(0, readSync(file, bytes, 0, END, Math.max(0, fstatSync(file).size - END)))
}
