// Computes the app status of intermittent hosts (devices) while they are offline.
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Digest,
  isReachable,
  isStop,
  isUndeployment,
  type Millis,
  type NodeId,
  type Plan,
} from '../../../protocol/index.ts'
import { type AppState, activePhase, awaited, isOver, type PlanLookup } from '../../../rollout/index.ts'

/**
 * A device that does not answer a request counts as offline once nothing has been heard from it for this long. Shorter
 * silences are normal on a slow link.
 */
const QUIET_MS = 15_000

/**
 * Whether a device is listed as unreachable, or has not answered a request (`isSilent`) and has been quiet for
 * QUIET_MS. The second test is needed because an offline device stays listed as alive for minutes.
 */
export const isOffline = (member: MemberSnapshot, isSilent: boolean, now: Millis): boolean =>
  member.heardAt !== undefined && (!isReachable(member) || (isSilent && now - member.heardAt > QUIET_MS))

/** Counts an app's releases newer than `current`, ignoring rolled-back ones. Undefined if `current` is not found. */
export function releasesBehind(app: AppState, plans: PlanLookup, current: Digest | null): number | undefined {
  const standing = app.history.filter(({ end }) => {
    const phase = end?.phase ?? activePhase(app)
    return phase !== 'reversing' && phase !== 'rolled-back'
  })
  const images = [...standing.flatMap(({ plan }) => plans(plan)?.body.lineage ?? []), ...standing]
    .filter(({ version }) => !isUndeployment(version) && !isStop(version))
    .map(({ image }) => image)
  const newestFirst = [...new Set(images.toReversed())]
  if (current === null) return newestFirst.length
  return newestFirst.includes(current) ? newestFirst.indexOf(current) : undefined
}

/**
 * Returns the offline devices that block a rollout. Returns none if the roster includes an always-on host, since such a
 * host should not be offline for long. A permit holder counts as offline only if the member list shows it as
 * unreachable, because an update can briefly disconnect a device.
 */
export function awaitedOffline(
  app: AppState,
  plan: Plan,
  find: (node: NodeId) => MemberSnapshot | undefined,
  offline: ReadonlySet<NodeId>,
): readonly NodeId[] {
  const isSteady = (node: NodeId): boolean => (find(node)?.class ?? 'intermittent') !== 'intermittent'
  if (isOver(app.phase) || plan.roster.some(isSteady)) return []
  const isAway = (node: NodeId): boolean => find(node)?.class === 'intermittent' && !isReachable(find(node))
  const holders = app.permits.filter(({ kind }) => kind !== 'drain').map(({ node }) => node)
  if (!holders.every(isAway)) return []
  if (holders.length >= plan.maxUnavailable) return holders
  const waiting = awaited(app, plan)
  return waiting.every(node => offline.has(node) || isAway(node)) ? waiting : []
}
