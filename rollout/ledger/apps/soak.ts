// A host reports its own failure, so one that the new image has killed reports nothing. A soak therefore does not end
// while an updated host is down.

import { type Digest, type Millis, millis, type NodeId, type Plan } from '../../../protocol/index.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { activePhase } from '../rules/stages.ts'
import { hasBit } from '../state/bits.ts'
import { rosterIndex } from '../state/roster.ts'
import { type AppState, isHostPermit, type UnavailableMember } from '../state/value.ts'
import { isPausedByStall } from './stall.ts'

/** What this node last heard from the other members. */
export interface SoakMembers {
  down(group: string): readonly UnavailableMember[]
  find(node: NodeId): LastReport | undefined
}
interface LastReport {
  readonly layers: readonly { readonly layer: string; readonly digest: Digest | null }[]
  readonly replaces: { readonly node: NodeId } | null
}

/** Whether a rollout is in a soak that can end without an operator's order. */
export const isSoaking = (app: AppState): boolean => (isPausedByStall(app) ? activePhase(app) : app.phase) === 'soaking'

/**
 * Returns the failed members that keep a soak from ending. A host that is drained or has a permit to reboot is down
 * on purpose. Locally coordinated hosts never wait for each other, and a single-rollout ledger cannot record a stalled
 * soak.
 */
export function soakBlockers(app: AppState, plan: Plan, members: SoakMembers): NodeId[] {
  if (app.local || !app.hasOwnBudget) return []
  const blocks = (node: NodeId): boolean => {
    const member = members.find(node)
    // Check the reported image, because the ledger also marks a host as updated if another took its place.
    if (!member?.layers.some(({ layer, digest }) => layer === app.layer && digest === plan.image)) return false
    const own = rosterIndex(plan, node)
    const index = own < 0 && member.replaces ? rosterIndex(plan, member.replaces.node) : own
    if (index < 0 || !hasBit(app.ok, index) || hasBit(app.failed, index) || hasBit(app.writtenOff, index)) return false
    return !isWrittenOff(app, node) && !app.permits.some(permit => permit.node === node && isHostPermit(permit))
  }
  return members
    .down(app.group)
    .map(({ node }) => node)
    .filter(blocks)
}

/** The ledger time from which a soak that has not ended counts as stalled. */
export const soakStallsAt = ({ soakUntil, progressAt }: AppState, plan: Plan): Millis =>
  millis(Math.min(Math.max(soakUntil, progressAt) + plan.deadline + plan.progressDeadline, Number.MAX_SAFE_INTEGER))

export const isSoakStalled = (app: AppState, plan: Plan, now: Millis): boolean =>
  app.phase === 'soaking' && !app.local && now >= soakStallsAt(app, plan)
