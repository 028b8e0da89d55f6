import { FleetError } from '../protocol/errors.ts'
import type { ApiClient, Prover } from './connection/client.ts'
import { clientFor } from './connection/contexts/failover.ts'
import { type Selection, type SelectOptions, select } from './connection/contexts/select.ts'
import { fitted } from './output/fit.ts'
import { createPaint, type Paint } from './output/paint.ts'
import { showElapsed } from './output/progress.ts'
import { plain } from './output/text.ts'
import { keyFileOf } from './trust/keys/source.ts'

/** The options that every command accepts. */
export interface GlobalOptions extends SelectOptions {
  readonly format: 'text' | 'json'
  readonly timeout?: number
  readonly color: boolean
  readonly wide?: true
  readonly key?: string
}

/** The process's streams and environment, passed in so that tests can replace them. */
export interface Terminal {
  readonly stdout: NodeJS.WriteStream
  readonly stderr: NodeJS.WriteStream
  readonly stdin: NodeJS.ReadStream
  readonly env: NodeJS.ProcessEnv
}

/** What every action receives: the API client, the output helpers and the abort signal. */
export interface Context {
  readonly client: ApiClient
  readonly selection: Selection
  readonly options: GlobalOptions
  readonly terminal: Terminal
  readonly json: boolean
  readonly paint: Paint
  /** True for text output to a terminal, which enables redrawing and colour. */
  readonly live: boolean
  /** The terminal's width in columns. Undefined if output should not be wrapped. */
  readonly width: number | undefined
  /** The path of the user's key file, or the placeholder `KEY_IN_VARIABLE`. It is safe to print. */
  readonly keyFile: string
  /** Aborts on Ctrl-C, or when an explicit --timeout expires. */
  readonly signal: AbortSignal
  /** Prints a line to standard output, unwrapped. */
  print(text: string): void
  /** Prints text, wrapped at word boundaries to the terminal's width. */
  say(text: string): void
  /** Prints one JSON value on one line. */
  emit(value: unknown): void
  /** Prints `value` with --format json, otherwise `text()`. */
  show(value: unknown, text: () => string): void
  /** Suggests a next step on standard error, only if that is a terminal. */
  hint(text: string): void
}

/** The default time limit for one request. Streams have none. */
export const REQUEST_TIMEOUT_MS = 10_000
/** The maximum delay that setTimeout supports. A longer timer would fire immediately. */
const MAX_TIMER_MS = 2 ** 31 - 1

export function createContext(
  options: GlobalOptions,
  terminal: Terminal,
  interrupted: AbortSignal,
  proverOf?: (context: Context) => Promise<Prover | undefined>,
): Context & { close(): Promise<void> } {
  const { stdout, stderr, env } = terminal
  const selection = select(options, env)
  const json = options.format === 'json'
  const live = stdout.isTTY === true && !json
  const timeout = Math.min(options.timeout ?? REQUEST_TIMEOUT_MS, MAX_TIMER_MS)
  const signal = options.timeout === undefined ? interrupted : AbortSignal.any([interrupted, deadline(options.timeout)])
  const color = live && options.color && (env.NO_COLOR ?? '') === '' && env.TERM !== 'dumb'
  const print = (text: string): void => void stdout.write(text + '\n')
  // A terminal of unknown width reports 0 columns.
  const width = live ? stdout.columns || undefined : undefined
  const say = (text: string): void => print(fitted(text, options.wide === true ? undefined : width))
  const emit = (value: unknown): void => print(JSON.stringify(value))
  const closed = new AbortController()
  const client = clientFor(selection, {
    env,
    // With --format json, a failed command's standard error must hold only the error object.
    warn: json ? undefined : text => void stderr.write(`warning: ${plain(text)}\n`),
    prover: async () => proverOf?.(context),
    timeout,
    signal: AbortSignal.any([signal, closed.signal]),
    onLongCall: activity => showElapsed({ json, terminal }, activity),
    ssh: { env },
  })
  const context: Context & { close(): Promise<void> } = {
    client,
    // A request whose answer is no longer needed must not keep the process alive.
    close: () => client.close().finally(() => closed.abort()),
    selection,
    options,
    terminal,
    json,
    live,
    paint: createPaint(color),
    width,
    keyFile: keyFileOf(options.key ?? (env.FLEETCTL_KEY ? undefined : selection.context?.key), env),
    signal,
    print,
    say,
    emit,
    show: (value, text) => (json ? emit(value) : say(text())),
    hint: text => {
      if (!json && stderr.isTTY === true) stderr.write(text + '\n')
    },
  }
  return context
}

function deadline(timeout: number): AbortSignal {
  const controller = new AbortController()
  const expire = (): void =>
    controller.abort(new FleetError('timeout', `timed out after ${timeout / 1000} s; raise --timeout`))
  const wait = (ms: number): void =>
    void setTimeout(() => (ms > MAX_TIMER_MS ? wait(ms - MAX_TIMER_MS) : expire()), Math.min(ms, MAX_TIMER_MS)).unref()
  wait(timeout)
  return controller.signal
}
