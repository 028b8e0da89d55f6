// The commands for user events, queries and the daemon's live log, loaded on demand.

import { describeAlertEvent } from '../../protocol/alert-events.ts'
import type { EventView, LogLevel, MonitorItem } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { LIMITS } from '../../protocol/limits.ts'
import type { Context } from '../context.ts'
import { readUpTo } from '../input/read-input.ts'
import { block } from '../output/fit.ts'
import type { Tint } from '../output/paint.ts'
import { plain, plural, stamp } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

interface EventOptions {
  readonly coalesce?: true
}

export async function event(
  context: Context,
  name: string,
  payload: string | undefined,
  options: EventOptions,
): Promise<void> {
  const bytes =
    payload === '-'
      ? await readUpTo(context.terminal.stdin, LIMITS.eventPayload, context.signal)
      : Buffer.from(payload ?? '')
  if (bytes === undefined || bytes.byteLength > LIMITS.eventPayload) throw tooLarge()
  const fired = await context.client.call('POST /v1/events', {
    body: { name, payload: bytes.toString('base64url'), coalesce: options.coalesce === true },
  })
  context.show(fired, () => `sent event ${name}: this node's ${ordinal(fired.seq)} event, cursor ${fired.cursor}`)
}

const tooLarge = (): FleetError =>
  new FleetError(
    'too-large',
    `the event payload is too large: it may be at most ${LIMITS.eventPayload / 1024} KiB; put large data in an image, or send its location`,
  )

function ordinal(count: number): string {
  const [tens, ones] = [count % 100, count % 10]
  const suffix = tens >= 11 && tens <= 13 ? 'th' : ones === 1 ? 'st' : ones === 2 ? 'nd' : ones === 3 ? 'rd' : 'th'
  return `${count}${suffix}`
}

interface EventsOptions {
  readonly since?: string
  readonly follow?: true
}

/** Longer payloads are truncated in text output. */
const MAX_PAYLOAD_CHARS = 120
/** Column widths. A longer name shifts the rest of its line and is never truncated. */
const EVENT_WIDTHS = { count: 8, time: 20, name: 16 }
/** The minimum terminal width for printing a payload beside its event. On narrower terminals the payload goes below. */
const MIN_WIDE_COLUMNS = 120

export async function events(context: Context, options: EventsOptions): Promise<void> {
  const query = { since: options.since, follow: options.follow === true ? ('true' as const) : ('false' as const) }
  const { width, paint } = context
  const narrow = width !== undefined && width < MIN_WIDE_COLUMNS
  let headed = false
  await context.client.stream('GET /v1/events', { query }, event => {
    if (context.json) return context.emit(event)
    if (!headed)
      context.print(
        paint(
          'bold',
          narrow
            ? narrowEventLine('CURSOR', 'TIME', 'NAME, AUTHOR AND PAYLOAD')
            : wideEventLine('CURSOR', 'LTIME', 'TIME', 'AUTHOR', 'NAME', 'PAYLOAD'),
        ),
      )
    headed = true
    const [cursor, time, author, name] = [
      String(event.cursor),
      stamp(event.at),
      plain(event.authorName),
      plain(event.name),
    ]
    const payload = payloadPreview(event)
    if (!narrow) return context.say(wideEventLine(cursor, String(event.ltime), time, author, name, payload))
    context.print(block(narrowEventLine(cursor, time, ''), `${name} by ${author}`, width, 'hard'))
    if (payload !== NO_PAYLOAD) context.print(block(narrowEventLine('', '', ''), payload, width, 'hard'))
  })
}

const wideEventLine = (
  cursor: string,
  ltime: string,
  time: string,
  author: string,
  name: string,
  payload: string,
): string =>
  [
    cursor.padStart(EVENT_WIDTHS.count),
    ltime.padStart(EVENT_WIDTHS.count),
    time.padEnd(EVENT_WIDTHS.time),
    author.padEnd(EVENT_WIDTHS.name),
    name.padEnd(EVENT_WIDTHS.name),
    payload,
  ].join('  ')

const narrowEventLine = (cursor: string, time: string, rest: string): string =>
  [cursor.padStart(EVENT_WIDTHS.count), time.padEnd(EVENT_WIDTHS.time), rest].join('  ')

const NO_PAYLOAD = '-'

/** The payload as text if it is UTF-8, otherwise its length. */
function payloadPreview({ name, payload }: EventView): string {
  const bytes = Buffer.from(payload, 'base64url')
  if (bytes.byteLength === 0) return NO_PAYLOAD
  let text: string
  try {
    text = new TextDecoder('utf-8', { fatal: true }).decode(bytes)
  } catch {
    return `(${bytes.byteLength} bytes)`
  }
  const shown = plain(describeAlertEvent(name, text) ?? text.trimEnd())
  return shown.length > MAX_PAYLOAD_CHARS ? `${shown.slice(0, MAX_PAYLOAD_CHARS)}… (${bytes.byteLength} bytes)` : shown
}

interface QueryOptions {
  readonly node?: readonly string[]
  readonly tag?: Readonly<Record<string, string>>
  readonly group?: readonly string[]
  readonly zone?: readonly string[]
  /** False with --no-ack. */
  readonly ack: boolean
  readonly timeout?: number
}

/** Returns the query timeout to send. Warns about `--timeout 0`, because the daemon reads 0 as "use the default". */
function timeoutOf(context: Context, timeout: number | undefined): number {
  if (timeout === 0) printWarnings(context, ['--timeout 0 is ignored; the query uses the default timeout'])
  return timeout ?? 0
}

export async function query(
  context: Context,
  name: string,
  payload: string | undefined,
  options: QueryOptions,
): Promise<void> {
  if (payload === '-')
    printWarnings(context, [
      'query sends "-" as the payload and does not read standard input; to send text from there, pass "$(cat)" instead',
    ])
  const body = {
    name,
    payload: Buffer.from(payload ?? '').toString('base64url'),
    nodes: [...(options.node ?? [])],
    tags: { ...options.tag },
    groups: [...(options.group ?? [])],
    zones: [...(options.zone ?? [])],
    ack: options.ack,
    timeoutMs: timeoutOf(context, options.timeout),
  }
  const totals = await context.client.stream('POST /v1/queries', { body }, answer => {
    const { type, node, name: by } = answer
    if (context.json) context.emit({ type, node, name: by, ...(type === 'ack' ? {} : payloadFields(answer.payload)) })
    else if (type === 'ack') context.say(plain(`Ack from ${by}`))
    else context.say(`Response from ${plain(by)}: ${payloadText(answer.payload)}`)
  })
  if (context.json) {
    context.emit({ type: 'totals', ...totals })
    return
  }
  if (options.ack) context.say(`Total acks: ${totals.acks}`)
  context.say(`Total responses: ${totals.responses}`)
}

interface ReachabilityOptions {
  readonly verbose?: true
  readonly timeout?: number
}

/** A built-in query that every daemon acknowledges. */
const PING = '_ping'

/** Pings all members and compares the acks with the member list. Exits with 1 if a live member did not respond. */
export async function reachability(context: Context, { verbose, timeout }: ReachabilityOptions): Promise<number> {
  const { client, json } = context
  const { members } = await client.call('GET /v1/members')
  const missing = new Map(members.filter(isReachable).map(({ id, name }) => [id, name]))
  const expected = missing.size
  const unexpected: string[] = []
  const progress = (text: string): void => {
    if (!json) context.say(plain(text))
  }
  progress(`Pinging ${plural(expected, 'live member')}`)
  const began = performance.now()
  await client.stream(
    'POST /v1/queries',
    { body: { name: PING, timeoutMs: timeoutOf(context, timeout) } },
    ({ type, node, name }) => {
      if (type !== 'ack') return
      if (verbose === true) progress(`  ${name} after ${Math.round(performance.now() - began)} ms`)
      if (!missing.delete(node)) unexpected.push(name)
    },
  )
  const reached = expected - missing.size
  const took = Math.round(performance.now() - began)
  if (json)
    context.emit({
      expected,
      reached,
      unexpected,
      missing: [...missing].map(([id, name]) => ({ id, name })),
      tookMs: took,
    })
  else if (missing.size === 0) context.say(`All ${expected} answered within ${took} ms`)
  else context.terminal.stderr.write(reachabilityAdvice(reached, expected, [...missing.values()]))
  if (!json && unexpected.length > 0)
    context.say(
      plain(`These members answered, but were not listed as alive when the test began: ${unexpected.join(', ')}`),
    )
  return missing.size === 0 ? 0 : 1
}

function reachabilityAdvice(reached: number, expected: number, missing: readonly string[]): string {
  return `fleetctl: reachability: ${plain(`${reached} of ${expected} live members answered; missing: ${missing.join(', ')}`)}
  What to check:
    fleetctl members                 a missing member may have just failed
    fleetctl reachability            run it again, or with --timeout 30s: a lossy network can drop a query
    the firewalls on both sides      every member must be able to reach the port of every other, in both directions (TCP 7946 by default)
    --advertise on those hosts       what "fleetctl members" shows as their address must be reachable from here
    their load and their clocks      a stalled daemon answers late; one whose clock is minutes off is rejected
`
}

export async function monitor(context: Context, { logLevel = 'info' }: { logLevel?: LogLevel }): Promise<void> {
  const { client, json } = context
  for await (const seen of client.updates('GET /v1/monitor', { query: { level: logLevel } })) {
    if (json) context.emit('payload' in seen ? { ...seen, payload: undefined, ...payloadFields(seen.payload) } : seen)
    else context.say(monitorLine(seen, context))
  }
  throw new FleetError('unavailable', `the daemon at ${client.address} has stopped`)
}

const LEVEL_TINTS: Readonly<Record<LogLevel, Tint>> = {
  fatal: 'red',
  error: 'red',
  warn: 'yellow',
  info: 'green',
  debug: 'dim',
  trace: 'dim',
}

function monitorLine(seen: MonitorItem, { paint }: Context): string {
  switch (seen.type) {
    case 'log': {
      const fields = Object.entries(seen.fields).map(([key, value]) => `${key}=${fieldText(value)}`)
      const time = new Date(seen.at).toISOString()
      return `${paint('dim', time)} ${paint(LEVEL_TINTS[seen.level], seen.level.padEnd(5))} ${plain([seen.message, ...fields].join(' '))}`
    }
    case 'members': {
      const names = seen.members.map(({ name, addrs }) => (addrs[0] === undefined ? name : `${name} ${addrs[0]}`))
      return `${paint('cyan', `member-${seen.event}`)} ${plain(names.join(', '))}`
    }
    case 'event':
      return `${paint('cyan', 'event')} ${plain(`${seen.name} ltime=${seen.ltime} by=${seen.author}`)} ${payloadText(seen.payload)}`
    case 'query':
      return `${paint('cyan', 'query')} ${plain(`${seen.name} ltime=${seen.ltime} by=${seen.asker}`)} ${payloadText(seen.payload)}`
    default:
      return seen satisfies never
  }
}

const fieldText = (value: unknown): string => (typeof value === 'string' ? value : (JSON.stringify(value) ?? ''))

/** Decodes an API payload, which is unpadded base64url. */
const bytesOf = (payload: string): Buffer => Buffer.from(payload, 'base64url')

/** A payload as one line of text, without control characters. */
const payloadText = (payload: string): string => plain(bytesOf(payload).toString().trimEnd())

/** A payload for JSON output: `payload` if it is UTF-8, otherwise `payloadBase64`. */
function payloadFields(payload: string): { payload: string } | { payloadBase64: string } {
  const bytes = bytesOf(payload)
  const text = bytes.toString()
  return Buffer.compare(Buffer.from(text), bytes) === 0
    ? { payload: text }
    : { payloadBase64: bytes.toString('base64') }
}
