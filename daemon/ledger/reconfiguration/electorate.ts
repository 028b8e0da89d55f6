import { hasFeatures, type Millis, mayVoteOnLayers, type NodeId } from '../../../protocol/index.ts'
import {
  capabilitiesOfLedger,
  type Electorate,
  isWrittenOff,
  type LedgerValue,
  type VoterCandidate,
} from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

/** How long a member must have been alive before it may become a voter. */
const MIN_ALIVE_MS = 2_000

export interface ElectorateInit extends Pick<NodeContext, 'now'> {
  readonly directory: Pick<NodeContext['directory'], 'all' | 'find' | 'isSpare'>
  readonly isRevoked: (node: NodeId) => boolean
  /** When this daemon began to watch the voters. A voter's absence is counted from this time at the earliest. */
  readonly startedAt: Millis
  readonly replaceAfterMs: number
}

/**
 * Lists a group's voters and voter candidates from the member list. A host is ineligible if it cannot read the ledger's
 * format, is being replaced, or is itself a replacement. The exception is `successor`, a replacement that has already
 * taken over.
 */
export function electorateOf(
  { directory, isRevoked, startedAt, replaceAfterMs, now }: ElectorateInit,
  value: LedgerValue,
  successor?: NodeId,
): Electorate {
  const { group, voters } = value
  const { isReadableBy } = capabilitiesOfLedger(value)
  const mayVote = mayVoteOnLayers(directory.all(), group)
  const all = directory
    .all()
    .filter(member => isReadableBy(member) && mayVote(member) && hasFeatures(member, value.requires ?? []))
  const replaced = new Set(all.filter(directory.isSpare).map(member => member.replaces!.node))
  const steadySince = now() - MIN_ALIVE_MS
  const candidates = all.map(
    (member): VoterCandidate => ({
      node: member.id,
      zone: member.zone,
      group: member.group,
      here: member.status === 'alive',
      intermittent: member.class === 'intermittent',
      steady:
        member.class !== 'intermittent' &&
        member.status === 'alive' &&
        !replaced.has(member.id) &&
        (member.id === successor || (!directory.isSpare(member) && member.since <= steadySince)),
    }),
  )
  return {
    group,
    voters,
    candidates,
    replaceAfterMs,
    isGone: node => isWrittenOff(value, node) || isRevoked(node) || directory.find(node)?.status === 'left',
    absentMs: node => now() - Math.max(directory.find(node)?.since ?? 0, startedAt),
  }
}

/** Lists the groups that have or will need a ledger: every group that has members or is named in a policy. */
export function groupsOf({ directory, trust }: Pick<NodeContext, 'directory' | 'trust'>): Set<string> {
  const named = trust.authority()?.chain.flatMap(({ body }) => Object.keys(body.groups)) ?? []
  return new Set([...directory.groups(), ...named.filter(group => group !== '*')])
}
