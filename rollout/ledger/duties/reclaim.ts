import { isReachable, type NodeId } from '../../../protocol/index.ts'
import type { Register } from '../state/value.ts'
import { majorityOf } from '../voters/selection.ts'

/** Maps each absent host to the time at which this voter first saw it gone, on the voter's monotonic clock. */
export type Absences = ReadonlyMap<NodeId, number>

interface ListedMember {
  readonly id: NodeId
  readonly group: string
  readonly status: string
}

/**
 * Tracks since when each failed member and each unreachable permit holder has been absent. Both count against a group's
 * limits on hosts that may be down.
 */
export function trackAbsences(
  before: Absences,
  { group, voters, permits }: Pick<Register, 'group' | 'voters' | 'permits'>,
  members: readonly ListedMember[],
  now: number,
): Absences {
  const reachable = new Set(members.filter(isReachable).map(({ id }) => id))
  // Track nothing while this voter cannot reach a majority: to a partitioned voter, every other host looks gone.
  if (voters.filter(voter => reachable.has(voter)).length < majorityOf(voters.length)) return new Map()
  const gone = [
    ...members.filter(member => member.group === group && member.status === 'failed').map(({ id }) => id),
    ...permits.map(({ node }) => node).filter(node => !reachable.has(node)),
  ]
  return new Map(gone.map(node => [node, before.get(node) ?? now]))
}

/**
 * Returns the hosts that have been gone long enough to stop counting against the disruption budget, each with the
 * tokens of its permits.
 */
export function dueForReclaim(
  absences: Absences,
  { permits }: Pick<Register, 'permits'>,
  goneBefore: number,
): { node: NodeId; tokens: number[] }[] {
  const tokens = new Map<NodeId, number[]>()
  for (const { node, token } of permits) tokens.set(node, [...(tokens.get(node) ?? []), token])
  return [...absences]
    .filter(([, since]) => since <= goneBefore)
    .map(([node]) => ({ node, tokens: tokens.get(node) ?? [] }))
}
