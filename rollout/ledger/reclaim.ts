import { isReachable, type NodeId } from '../../protocol/index.ts'
import type { Register } from './value.ts'
import { majorityOf } from './voter-selection.ts'

/** Since when one voter has seen each host gone, on its monotonic clock. */
export type Absences = ReadonlyMap<NodeId, number>

interface ListedMember {
  readonly id: NodeId
  readonly group: string
  readonly status: string
}

/** The hosts that use up a group's budgets without being there: its failed members, and unreachable permit holders. */
export function trackAbsences(
  before: Absences,
  { group, voters, permits }: Pick<Register, 'group' | 'voters' | 'permits'>,
  members: readonly ListedMember[],
  now: number,
): Absences {
  const reachable = new Set(members.filter(isReachable).map(({ id }) => id))
  // To a voter that is cut off, every other host looks gone.
  if (voters.filter(voter => reachable.has(voter)).length < majorityOf(voters.length)) return new Map()
  const gone = [
    ...members.filter(member => member.group === group && member.status === 'failed').map(({ id }) => id),
    ...permits.map(({ node }) => node).filter(node => !reachable.has(node)),
  ]
  return new Map(gone.map(node => [node, before.get(node) ?? now]))
}

/** The hosts to reclaim, each with the tokens that it holds. */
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
