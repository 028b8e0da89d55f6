import { ALERT_EVENT, FleetError } from '../../../protocol/index.ts'
import type { BusEvent } from '../../cluster/event-bus.ts'

/** The event types that a handler can filter on, with Serf's names for all but `alert`. */
export const EVENT_TYPES = [
  'member-join',
  'member-leave',
  'member-failed',
  'member-update',
  'member-reap',
  'user',
  'query',
  'alert',
  '*',
] as const
export type EventType = (typeof EVENT_TYPES)[number]

export interface HandlerFilter {
  readonly type: EventType
  /** If set, the filter matches only user events or queries with this name. */
  readonly name?: string
}

/** An event handler: its filters and its shell command line. */
export interface HandlerSpec {
  /** The spec as written. It identifies the handler across reloads and restarts. */
  readonly text: string
  readonly filters: readonly HandlerFilter[]
  readonly script: string
}

const MAX_SPEC_BYTES = 16 * 1024
const MAX_NAME_BYTES = 128

/**
 * Parses Serf's syntax, `[type[,type][:name]=]script`. Without a filter the script gets every event. Throws `bad-input`
 * for an invalid spec, including `FOO=1 ./x`, which Serf accepts as a handler for an unknown event FOO and never runs.
 */
export function parseHandlerSpec(text: string): HandlerSpec {
  if (Buffer.byteLength(text) > MAX_SPEC_BYTES)
    throw refusal(text, `the handler is longer than ${MAX_SPEC_BYTES} bytes; move its commands into a script file`)
  if (text.includes('\0')) throw refusal(text, 'it contains a NUL character')
  const equals = text.indexOf('=')
  const script = (equals < 0 ? text : text.slice(equals + 1)).trim()
  if (script === '') throw refusal(text, 'there is no script; expected [TYPE[,TYPE][:NAME]=]SCRIPT')
  if (equals <= 0) return { text, filters: [{ type: '*' }], script }
  return {
    text,
    filters: text
      .slice(0, equals)
      .split(',')
      .map(part => parseFilter(text, part)),
    script,
  }
}

function parseFilter(spec: string, part: string): HandlerFilter {
  const colon = part.indexOf(':')
  const type = colon < 0 ? part : part.slice(0, colon)
  if (!isEventType(type))
    throw refusal(
      spec,
      `${JSON.stringify(type.slice(0, 80))} is not an event type; expected ${EVENT_TYPES.join(', ')} ` +
        '(if the script itself contains "=", write it as *=SCRIPT)',
    )
  if (colon < 0) return { type }
  const name = part.slice(colon + 1)
  if (type !== 'user' && type !== 'query')
    throw refusal(spec, `${JSON.stringify(part)}: only user and query filters can have a :NAME`)
  if (name === '') return { type }
  if (Buffer.byteLength(name) > MAX_NAME_BYTES)
    throw refusal(spec, `the name in a ${type}:NAME filter is longer than ${MAX_NAME_BYTES} bytes`)
  if (name.startsWith('_'))
    throw refusal(
      spec,
      `${JSON.stringify(part)}: names that begin with _ are reserved for fleetd and never reach handlers`,
    )
  return { type, name }
}

const isEventType = (text: string): text is EventType => (EVENT_TYPES as readonly string[]).includes(text)

const refusal = (spec: string, why: string): FleetError =>
  new FleetError('bad-input', `event handler ${JSON.stringify(spec.slice(0, 120))}: ${why}`)

/** The parts of an event that filters match on. */
export interface EventKind {
  readonly type: Exclude<EventType, '*'>
  /** The name of the user event or query. Absent for member events and alerts. */
  readonly name?: string
}

export function kindOf(occurrence: BusEvent): EventKind {
  switch (occurrence.type) {
    case 'members':
      return { type: `member-${occurrence.event}` }
    case 'event':
      return occurrence.event.name === ALERT_EVENT ? { type: 'alert' } : { type: 'user', name: occurrence.event.name }
    case 'query':
      return { type: 'query', name: occurrence.query.name }
    default:
      return occurrence satisfies never
  }
}

/** Names that begin with `_` are reserved for fleetd and never reach handlers. */
export const isInternal = (kind: EventKind): boolean => kind.name?.startsWith('_') === true

export const matches = (spec: HandlerSpec, kind: EventKind): boolean =>
  !isInternal(kind) &&
  spec.filters.some(
    ({ type, name }) => type === '*' || (type === kind.type && (name === undefined || name === kind.name)),
  )

/** Whether the handler reads the log of user events, which has the alerts too. */
export const readsEvents = (spec: HandlerSpec): boolean =>
  spec.filters.some(({ type }) => type === '*' || type === 'user' || type === 'alert')
