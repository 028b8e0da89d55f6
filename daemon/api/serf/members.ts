import { setImmediate as nextTurn } from 'node:timers/promises'
import { multiaddr } from '@multiformats/multiaddr'
import type { MemberSnapshot, Status } from '../../../membership/index.ts'
import { withoutSuperseded } from '../../../protocol/index.ts'
import { filterInTurns, matcherOf, tagOf } from '../../../protocol/patterns/index.ts'
import { addressOf, primaryEndpoint } from '../../network/index.ts'
import { SERF_LIMITS } from './limits.ts'

/**
 * Maps fleetd's member statuses to Serf's, matching the member events that clients receive. Suspect and away nodes
 * still count as `alive`. An overdue node needs attention, so it counts as `failed`.
 */
export const SERF_STATUS: Readonly<Record<Status, 'alive' | 'left' | 'failed'>> = {
  alive: 'alive',
  suspect: 'alive',
  away: 'alive',
  overdue: 'failed',
  left: 'left',
  failed: 'failed',
}

// Protocol codes from multiformats' table.csv.
const IP4 = 4
const IP6 = 41
const UNSPECIFIED = new Uint8Array(16)

/** A member on the wire: Go's struct `Member`, field by field. */
export interface SerfMember {
  readonly Name: string
  /**
   * The IP address in 4 or 16 bytes, as in Go's net.IP. A member with only a DNS name gets `::`, because some clients
   * require an address.
   */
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

// The memberlist and Serf protocol versions of Serf 0.8. Tools compare them to check that a cluster is up to date.
const VERSIONS = {
  ProtocolMin: 1,
  ProtocolMax: 5,
  ProtocolCur: 2,
  DelegateMin: 2,
  DelegateMax: 5,
  DelegateCur: 5,
} as const

export function memberRecord(member: MemberSnapshot): SerfMember {
  const endpoint = primaryEndpoint(member.addresses)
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
 * Compiles a member filter. Each part is an RE2 expression that must match the whole value. An empty name or status
 * matches every member, and a missing tag counts as ''. Throws `bad-input` for an invalid expression.
 */
export async function filterOf({ tags, status, name }: MemberFilter): Promise<(member: MemberSnapshot) => boolean> {
  const matches = await matcherOf([...Object.values(tags), status, name], SERF_LIMITS.pattern)
  const tagged = Object.entries(tags)
  return member =>
    tagged.every(([tag, pattern]) => matches(pattern, tagOf(member.tags, tag))) &&
    (status === '' || matches(status, SERF_STATUS[member.status])) &&
    (name === '' || matches(name, member.name))
}

/**
 * Encodes the members that pass the filter. Omits the old identities of rebuilt hosts, because Serf clients expect
 * unique names. Yields to the event loop between batches, so that encoding a large fleet does not delay probes.
 */
export async function recordsOf(
  members: readonly MemberSnapshot[],
  passes: (member: MemberSnapshot) => boolean = () => true,
): Promise<SerfMember[]> {
  const records: SerfMember[] = []
  for (const [i, member] of (await filterInTurns(withoutSuperseded(members), passes)).entries()) {
    if (i % SERF_LIMITS.batch === SERF_LIMITS.batch - 1) await nextTurn()
    records.push(memberRecord(member))
  }
  return records
}
