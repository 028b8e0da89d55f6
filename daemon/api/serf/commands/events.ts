import * as z from 'zod'
import type { SerfLogLevel, SerfLogLine } from '../backend.ts'
import { counter, flag, payload, text } from '../codec.ts'
import { TEXTS } from '../error-texts.ts'
import { SERF_LIMITS } from '../limits.ts'
import { matchesFilters, parseFilters, recordOf } from '../stream-events.ts'
import { type Commands, command } from './command.ts'

/** Maps Serf's log levels to fleetd's. */
const LEVELS: ReadonlyMap<string, SerfLogLevel> = new Map([
  ['TRACE', 'trace'],
  ['DEBUG', 'debug'],
  ['INFO', 'info'],
  ['WARN', 'warn'],
  ['ERR', 'error'],
])
const NAMES = new Map<string, string>([...LEVELS].map(([name, level]) => [level, name]))

/** Formats a line like Go's log package: `2006/01/02 15:04:05 [INFO] fleetd: ...`. */
export function lineOf({ at, level, message }: SerfLogLine): string {
  const when = new Date(at)
  const two = (value: number): string => String(value).padStart(2, '0')
  const day = `${when.getFullYear()}/${two(when.getMonth() + 1)}/${two(when.getDate())}`
  const time = `${two(when.getHours())}:${two(when.getMinutes())}:${two(when.getSeconds())}`
  return `${day} ${time} [${NAMES.get(level) ?? 'ERR'}] fleetd: ${message}`
}

export const EVENT_COMMANDS: Commands = {
  event: command(
    z.object({ Name: text, Payload: payload, Coalesce: flag }),
    async ({ Name, Payload, Coalesce }, { backend }) => {
      await backend.fire({ name: Name, payload: Payload, coalesce: Coalesce })
      return {}
    },
  ),

  stream: command(z.object({ Type: text }), ({ Type }, client, seq) => {
    const filters = parseFilters(Type)
    if (filters === undefined) return { error: TEXTS.invalidFilter }
    if (client.streams.has(seq)) return { error: TEXTS.streamExists }
    if (client.streams.size >= SERF_LIMITS.streams)
      return { error: `a client may have at most ${SERF_LIMITS.streams} streams; stop one first` }
    const { backend, pending } = client
    client.streams.set(seq, () => undefined) // Reserves the sequence number until the reply is written.
    return {
      after() {
        const end = backend.listen(busEvent => {
          if (matchesFilters(filters, busEvent))
            client.send(
              seq,
              recordOf(busEvent, query => pending.add(query, backend.now())),
            )
        })
        client.streams.set(seq, end)
      },
    }
  }),

  monitor: command(z.object({ LogLevel: text }), (body, client, seq) => {
    const name = body.LogLevel.toUpperCase()
    const level = LEVELS.get(name)
    if (level === undefined) return { error: `Unknown log level: ${name.slice(0, 32)}` }
    if (client.monitor !== undefined) return { error: TEXTS.monitorExists }
    client.monitor = { seq, end: () => undefined }
    return {
      after() {
        const end = client.backend.logs(level, line => client.send(seq, { Log: lineOf(line) }))
        client.monitor = { seq, end }
      },
    }
  }),

  /** Ends a stream or the monitor. As in Serf, it always succeeds, because the client has already stopped listening. */
  stop: command(z.object({ Stop: counter }), ({ Stop }, client) => {
    client.streams.get(Stop)?.()
    client.streams.delete(Stop)
    if (client.monitor?.seq === Stop) {
      client.monitor.end()
      client.monitor = undefined
    }
    return {}
  }),
}
