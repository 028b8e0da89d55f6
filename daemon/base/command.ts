import type { ChildProcess } from 'node:child_process'
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { environmentWith } from './environment.ts'
import { SECRET_CONTEXT_BYTES } from './redaction.ts'
import { type Launch, prepareSpawn, type Spawn } from './spawn.ts'

/**
 * How long to wait for remaining output after the command exits. The wait is limited because a child that left the
 * command's process group may hold the pipe open.
 */
const OUTPUT_WAIT_MS = 500
/** How much of the end of an output file is read. */
const TAIL_BYTES = 4 * 1024 + SECRET_CONTEXT_BYTES

/** The directory, user and environment of a command. */
export interface Shell extends Pick<Launch, 'cwd' | 'account' | 'noNewPrivileges' | 'cgroup'> {
  readonly env: Readonly<Record<string, string>>
  /** Do not inherit the daemon's environment. */
  readonly isolated?: boolean
  /** The program that receives the command line as its last argument. The default is `/bin/sh -c`. */
  readonly interpreter?: readonly string[]
  /** The directories that belong to an app with fewer rights than the daemon. */
  readonly appDirectories?: readonly string[]
  /** Removes secrets from the output before it is logged or reported. */
  readonly redact?: (output: string) => string
}

export interface CommandRun extends Shell {
  /** Either a command line for the interpreter, or an array of a program and its arguments to run directly. */
  readonly command: string | readonly string[]
  /** Milliseconds until the command's process group is killed. */
  readonly timeout: number
  readonly signal: AbortSignal
  /** Standard input. Defaults to /dev/null. */
  readonly stdin?: Uint8Array
  /**
   * If set, output goes to this file, and its tail is passed to `onOutput` when the command exits. Use it for commands
   * that must outlive the daemon, because writing to a closed pipe would kill them with SIGPIPE.
   */
  readonly outputFile?: string
  onStart?(pid: number): void
  onOutput(stream: 'stdout' | 'stderr', chunk: Buffer): void
}

/** How a command ended. If a signal killed it, `code` is null and `by` names the signal. */
export type CommandEnd =
  | { readonly end: 'exited'; readonly code: number | null; readonly by: NodeJS.Signals | null }
  | { readonly end: 'timeout' | 'cancelled' }
  | { readonly end: 'not-run'; readonly error: Error }

/** Runs a command, by default with /bin/sh, then kills any processes left in its process group. Never throws. */
export function runCommand(run: CommandRun): Promise<CommandEnd> {
  const { interpreter = ['/bin/sh', '-c'], command, cwd, env, isolated, account, noNewPrivileges, cgroup } = run
  const argv = typeof command === 'string' ? [...interpreter, command] : command
  const launch = { command: argv, env: environmentWith(env, isolated), cwd, account }
  return prepareSpawn({ ...launch, noNewPrivileges, cgroup }).then(
    spawn => runToEnd(spawn, run),
    (error: Error) => ({ end: 'not-run', error }),
  )
}

function runToEnd(spawn: Spawn, run: CommandRun): Promise<CommandEnd> {
  const { timeout, signal, stdin, outputFile, onOutput } = run
  return new Promise(resolve => {
    if (signal.aborted) return resolve({ end: 'cancelled' })
    let killed: 'timeout' | 'cancelled' | undefined
    let output: 'pipe' | number = 'pipe'
    let child: ChildProcess
    try {
      if (outputFile !== undefined) output = openSync(outputFile, 'w+', 0o640)
      child = spawn([stdin === undefined ? 'ignore' : 'pipe', output, output])
    } catch (error) {
      if (typeof output === 'number') closeSync(output)
      return resolve({ end: 'not-run', error: error as Error })
    }
    const end = (why?: typeof killed): void => {
      killed ??= why
      if (child.pid === undefined) return
      try {
        process.kill(-child.pid, 'SIGKILL')
      } catch {
        // The process group is already empty.
      }
    }
    const cancel = (): void => end('cancelled')
    const timer = setTimeout(() => end('timeout'), timeout)
    let lastOutput: NodeJS.Timeout | undefined
    signal.addEventListener('abort', cancel, { once: true })
    if (child.pid !== undefined) run.onStart?.(child.pid)
    child.stdout?.on('data', chunk => onOutput('stdout', chunk))
    child.stderr?.on('data', chunk => onOutput('stderr', chunk))
    // Ignore EPIPE from commands that do not read their input.
    child.stdin?.on('error', () => undefined)
    child.stdin?.end(stdin)
    let isOver = false
    const finish = (how: CommandEnd): void => {
      // Finish only once: a failed spawn emits both `error` and `close`.
      if (isOver) return
      isOver = true
      clearTimeout(timer)
      clearTimeout(lastOutput)
      signal.removeEventListener('abort', cancel)
      if (typeof output === 'number') {
        onOutput('stdout', tailOf(output))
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
      }, OUTPUT_WAIT_MS)
    })
    child.once('close', (code, by) => finish(killed === undefined ? { end: 'exited', code, by } : { end: killed }))
  })
}

function tailOf(file: number): Buffer {
  const bytes = Buffer.alloc(TAIL_BYTES)
  return bytes.subarray(0, readSync(file, bytes, 0, TAIL_BYTES, Math.max(0, fstatSync(file).size - TAIL_BYTES)))
}
