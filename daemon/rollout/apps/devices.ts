// What is known of intermittent hosts while they are offline.
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Digest,
  isReachable,
  isUndeployment,
  type Millis,
  type NodeId,
  type Plan,
} from '../../../protocol/index.ts'
import { type AppState, activePhase, awaited, isOver, type PlanLookup } from '../../../rollout/index.ts'

/** A slow link delays an answer, but is not quiet for this long. */
const QUIET_MS = 15_000

/** A device stays listed as alive for minutes, so one that is quiet and does not answer is offline too. */
export const isOffline = (member: MemberSnapshot, isSilent: boolean, now: Millis): boolean =>
  member.heardAt !== undefined && (!isReachable(member) || (isSilent && now - member.heardAt > QUIET_MS))

/** How many of an app's releases are newer than `current`. Undefined if that is not among those that stand. */
export function releasesBehind(value: AppState, plans: PlanLookup, current: Digest | null): number | undefined {
  const standing = value.history.filter(({ end }) => {
    const phase = end?.phase ?? activePhase(value)
    return phase !== 'reversing' && phase !== 'rolled-back'
  })
  const images = [...standing.flatMap(({ plan }) => plans(plan)?.body.lineage ?? []), ...standing]
    .filter(({ version }) => !isUndeployment(version))
    .map(({ image }) => image)
  const newestFirst = [...new Set(images.toReversed())]
  if (current === null) return newestFirst.length
  return newestFirst.includes(current) ? newestFirst.indexOf(current) : undefined
}

/**
 * The devices without which a rollout cannot move. Empty if it has a host of another class, which should not be offline
 * for long. A permit holder must be away, since its own update may cut it off for a moment.
 */
export function awaitedOffline(
  value: AppState,
  plan: Plan,
  find: (node: NodeId) => MemberSnapshot | undefined,
  offline: ReadonlySet<NodeId>,
): readonly NodeId[] {
  const isSteady = (node: NodeId): boolean => (find(node)?.class ?? 'intermittent') !== 'intermittent'
  if (isOver(value.phase) || plan.roster.some(isSteady)) return []
  const isAway = (node: NodeId): boolean => find(node)?.class === 'intermittent' && !isReachable(find(node))
  const holders = value.permits.filter(({ kind }) => kind !== 'drain').map(({ node }) => node)
  if (!holders.every(isAway)) return []
  if (holders.length >= plan.maxUnavailable) return holders
  const waiting = awaited(value, plan)
  return waiting.every(node => offline.has(node) || isAway(node)) ? waiting : []
}
