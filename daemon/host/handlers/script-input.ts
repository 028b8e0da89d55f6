import type { MemberSnapshot } from '../../../membership/index.ts'
import type { NodeId } from '../../../protocol/index.ts'
import type { BusEvent } from '../../cluster/event-bus.ts'
import { primaryEndpoint } from '../../network/index.ts'
import { kindOf } from './spec.ts'

/** The details of this node that are passed to handler scripts. */
export interface HandlerNode {
  readonly id: NodeId
  readonly name: string
  readonly class: string
  readonly group: string
  readonly zone: string
  readonly tags: Readonly<Record<string, string>>
}

/**
 * The environment variables added for a script. Serf's variables keep their names, and the others start with FLEET_.
 * All are listed in docs/reference/handlers.md. Times are Unix milliseconds. NUL characters are removed, because a
 * variable cannot hold them.
 */
export function variablesOf(
  occurrence: BusEvent,
  self: HandlerNode,
  nameOf: (node: NodeId) => string | undefined,
): Record<string, string> {
  const kind = kindOf(occurrence).type
  const variables: Record<string, string> = {
    SERF_EVENT: kind,
    SERF_SELF_NAME: self.name,
    SERF_SELF_ROLE: self.tags.role ?? '',
    FLEET_EVENT: kind,
    FLEET_SELF_ID: self.id,
    FLEET_SELF_NAME: self.name,
    FLEET_CLASS: self.class,
    FLEET_GROUP: self.group,
    FLEET_ZONE: self.zone,
    ...eventVariables(occurrence, nameOf),
  }
  for (const [tag, value] of Object.entries(self.tags))
    variables[`SERF_TAG_${tag.toUpperCase().replace(/[^A-Z0-9_]/g, '_')}`] = value
  for (const [name, value] of Object.entries(variables)) variables[name] = value.replaceAll('\0', '')
  return variables
}

function eventVariables(occurrence: BusEvent, nameOf: (node: NodeId) => string | undefined): Record<string, string> {
  switch (occurrence.type) {
    case 'members':
      return { FLEET_MEMBERS: String(occurrence.members.length) }
    case 'event': {
      const { event } = occurrence
      return {
        SERF_USER_EVENT: event.name,
        SERF_USER_LTIME: String(event.ltime),
        FLEET_NAME: event.name,
        FLEET_LTIME: String(event.ltime),
        FLEET_AUTHOR: event.author,
        FLEET_AUTHOR_NAME: nameOf(event.author) ?? '',
        FLEET_SEQ: String(event.seq),
        FLEET_CURSOR: String(event.cursor),
        FLEET_AT: String(event.at),
      }
    }
    case 'query': {
      const { query } = occurrence
      return {
        SERF_QUERY_NAME: query.name,
        SERF_QUERY_LTIME: String(query.ltime),
        FLEET_NAME: query.name,
        FLEET_LTIME: String(query.ltime),
        FLEET_QUERY_ID: query.id,
        FLEET_AUTHOR: query.asker,
        FLEET_AUTHOR_NAME: nameOf(query.asker) ?? '',
        FLEET_DEADLINE: String(query.deadline),
      }
    }
    default:
      return occurrence satisfies never
  }
}

/**
 * Builds a script's stdin as Serf does: one line per member for a member event, otherwise the payload. A non-empty
 * payload always ends in a newline.
 */
export function stdinOf(occurrence: BusEvent): Uint8Array {
  switch (occurrence.type) {
    case 'members':
      return Buffer.from(occurrence.members.map(memberLine).join(''))
    case 'event':
      return withNewline(occurrence.event.payload)
    case 'query':
      return withNewline(occurrence.query.payload)
    default:
      return occurrence satisfies never
  }
}

const NEWLINE = 0x0a

const withNewline = (payload: Uint8Array): Uint8Array =>
  payload.length === 0 || payload.at(-1) === NEWLINE ? payload : Buffer.concat([payload, Buffer.of(NEWLINE)])

/** Formats a member as `name\taddress\trole\ttags\n`. Tags are written as `k=v,k=v`, sorted by key. */
function memberLine({ name, addresses, tags }: MemberSnapshot): string {
  const pairs = Object.entries(tags)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${key}=${value}`)
  return `${[name, primaryEndpoint(addresses)?.host ?? '', tags.role ?? '', pairs.join(',')].map(clean).join('\t')}\n`
}

/** Escapes tabs and newlines, which separate fields and members. */
const clean = (text: string): string => text.replaceAll('\t', '\\t').replaceAll('\n', '\\n')
