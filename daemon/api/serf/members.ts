import { setImmediate as nextTurn } from 'node:timers/promises'
import { multiaddr } from '@multiformats/multiaddr'
import type { MemberView, Status } from '../../../membership/index.ts'
import { matcherOf } from '../../cluster/queries/patterns.ts'
import { addressOf, whereabouts } from '../../network/index.ts'
import { SERF_LIMITS } from './limits.ts'

/**
 * Our states in Serf's words, so that they agree with the events that clients are told: who is suspected is not yet given up; an intermittent
 * node that is away as expected has neither left nor failed; one that is overdue is to be looked for, like a failed one.
 */
export const SERF_STATUS: Readonly<Record<Status, 'alive' | 'left' | 'failed'>> = {
  alive: 'alive',
  suspect: 'alive',
  away: 'alive',
  overdue: 'failed',
  left: 'left',
  failed: 'failed',
}

// multiformats, table.csv
const IP4 = 4
const IP6 = 41
const UNSPECIFIED = new Uint8Array(16)

/** A member on the wire: Go's struct `Member`, field by field. */
export interface MemberRecord {
  readonly Name: string
  /** 4 or 16 bytes, as in Go's net.IP; `::` when the member is known by DNS name alone: some clients take nothing else but an address. */
  readonly Addr: Uint8Array
  readonly Port: number
  readonly Tags: Readonly<Record<string, string>>
  readonly Status: string
  readonly ProtocolMin: number
  readonly ProtocolMax: number
  readonly ProtocolCur: number
  readonly DelegateMin: number
  readonly DelegateMax: number
  readonly DelegateCur: number
}

// What Serf 0.8 says of itself (memberlist's protocol and its own): tools compare these to see whether a cluster is up to date.
const VERSIONS = {
  ProtocolMin: 1,
  ProtocolMax: 5,
  ProtocolCur: 2,
  DelegateMin: 2,
  DelegateMax: 5,
  DelegateCur: 5,
} as const

export function memberRecord(member: MemberView): MemberRecord {
  const endpoint = whereabouts(member.addresses)
  const [family, host] = endpoint === undefined ? [] : multiaddr(addressOf(endpoint)).tuples()[0]!
  return {
    Name: member.name,
    Addr: family === IP4 || family === IP6 ? host! : UNSPECIFIED,
    Port: endpoint?.port ?? 0,
    Tags: member.tags,
    Status: SERF_STATUS[member.status],
    ...VERSIONS,
  }
}

export interface MemberFilter {
  readonly tags: Readonly<Record<string, string>>
  readonly status: string
  readonly name: string
}

/**
 * Whether a member passes a filter. Each of its parts is a regular expression of Go's (RE2) over the whole text; an empty name or
 * status lets all through, and a tag that a member does not have is empty text. Throws `bad-input` on one that is none.
 */
export async function filterOf({ tags, status, name }: MemberFilter): Promise<(member: MemberView) => boolean> {
  const matches = await matcherOf([...Object.values(tags), status, name], SERF_LIMITS.pattern)
  const tagged = Object.entries(tags)
  return member =>
    tagged.every(([tag, pattern]) => matches(pattern, member.tags[tag] ?? '')) &&
    (status === '' || matches(status, SERF_STATUS[member.status])) &&
    (name === '' || matches(name, member.name))
}

/** The records of those that pass, in order. A large fleet is gone through in pieces, so that no probe waits for it. */
export async function recordsOf(
  members: readonly MemberView[],
  passes: (member: MemberView) => boolean = () => true,
): Promise<MemberRecord[]> {
  const records: MemberRecord[] = []
  for (const [i, member] of members.entries()) {
    if (i % SERF_LIMITS.batch === SERF_LIMITS.batch - 1) await nextTurn()
    if (passes(member)) records.push(memberRecord(member))
  }
  return records
}
