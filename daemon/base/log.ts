import pino, { type Logger } from 'pino'
import { type LogLevel, type Millis, millis } from '../../protocol/index.ts'

export type LogFormat = 'json' | 'pretty'
export type { LogLevel }

/** A parsed log line. */
export interface DaemonLogLine {
  readonly at: Millis
  readonly level: LogLevel
  readonly message: string
  /** Structured fields, such as `layer` and `node`. */
  readonly fields: Readonly<Record<string, unknown>>
}

/** Streams the log to listeners, each at its own level, independently of what goes to stderr. */
export interface LogTap {
  /**
   * Calls `listener` synchronously for each line at `level` or above, except lines that the listener itself logs.
   * Returns an unsubscribe function.
   */
  listen(level: LogLevel, listener: (line: DaemonLogLine) => void): () => void
}

/**
 * Creates the daemon's logger, which writes to stderr, and its `LogTap`. The `pretty` format is for terminals. The
 * `json` format writes one object per line, with `level` as a name and `time` in RFC 3339. Writes are synchronous, so a
 * crash loses no lines.
 */
export async function createLog(
  level: string,
  format: LogFormat,
): Promise<{ log: Logger; tap: LogTap; setLevel: (level: string) => void }> {
  const tapped = createTap(level, await destinationOf(format))
  const log = pino(
    {
      level,
      base: null,
      onChild: tapped.follow,
      ...(format === 'json'
        ? { timestamp: pino.stdTimeFunctions.isoTime, formatters: { level: (label: string) => ({ level: label }) } }
        : {}),
    },
    tapped.stream,
  )
  tapped.follow(log)
  return { log, tap: tapped, setLevel: tapped.setLevel }
}

type Write = { write(line: string): unknown }

async function destinationOf(format: LogFormat): Promise<Write> {
  const destination = pino.destination({ dest: 2, sync: true })
  // Ignore errors, so that a full disk cannot crash the daemon. The line stays buffered until a write succeeds.
  destination.on('error', () => undefined)
  if (format === 'json') return destination
  // Imported lazily. Only the formatter is used, because pino-pretty's stream closes on the first write error.
  const { prettyFactory } = await import('pino-pretty')
  const pretty = prettyFactory({
    colorize: process.stderr.isTTY,
    translateTime: 'SYS:HH:MM:ss.l',
    singleLine: true,
  })
  return { write: line => destination.write(pretty(line)) }
}

/**
 * Sits between the loggers and the destination. A logger drops lines below its level before formatting them, so all
 * loggers are set to the lowest level that any consumer wants, and the tap filters for each consumer.
 */
function createTap(own: string, destination: Write) {
  const listeners = new Set<{ readonly value: number; readonly listener: (line: DaemonLogLine) => void }>()
  const loggers: WeakRef<Logger>[] = []
  let ownValue = rankOf(own)
  let notifying = false

  const lowest = (): string => {
    const value = Math.min(ownValue, ...[...listeners].map(each => each.value))
    return pino.levels.labels[value] ?? 'silent'
  }
  const setLevels = (): void => {
    for (const reference of loggers) {
      const logger = reference.deref()
      if (logger !== undefined) logger.level = lowest()
    }
  }

  const stream = {
    // Makes pino set `lastLevel` before each write (pino docs, "Metadata").
    [Symbol.for('pino.metadata')]: true,
    lastLevel: 0,
    write(text: string): void {
      const value = stream.lastLevel
      if (value >= ownValue) destination.write(text)
      if (notifying || ![...listeners].some(each => value >= each.value)) return
      notifying = true
      try {
        const line = parse(text, value)
        for (const each of listeners) if (value >= each.value) each.listener(line)
      } finally {
        notifying = false
      }
    },
  }

  return {
    stream,
    follow(logger: Logger): void {
      loggers.push(new WeakRef(logger))
      logger.level = lowest()
    },
    /** Sets the destination's log level, without changing the listeners' levels. */
    setLevel(level: string): void {
      ownValue = rankOf(level)
      setLevels()
    },
    listen(level: LogLevel, listener: (line: DaemonLogLine) => void): () => void {
      const entry = { value: rankOf(level), listener }
      listeners.add(entry)
      setLevels()
      return () => {
        listeners.delete(entry)
        setLevels()
      }
    },
  }
}

const rankOf = (level: string): number => pino.levels.values[level] ?? Number.POSITIVE_INFINITY

function parse(text: string, value: number): DaemonLogLine {
  const { time, msg, level: _, ...fields } = JSON.parse(text) as Record<string, unknown>
  return {
    at: millis(new Date(time as string | number).getTime()),
    level: pino.levels.labels[value] as LogLevel,
    message: typeof msg === 'string' ? msg : '',
    fields,
  }
}
