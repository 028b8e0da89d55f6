import type { NodeId, Plan } from '../../../protocol/index.ts'
import { countBits, hasBit } from '../state/bits.ts'
import { rosterIdOf } from '../state/roster-id.ts'
import type { RolloutState } from '../state/value.ts'
import { isWrittenOff } from './exclusions.ts'
import { activePhase, isOver } from './stages.ts'
import { awaited } from './stall.ts'

// Keeps departed roster members from blocking a rollout, normally by skipping them. But if no host has tried the image
// yet, another host takes the departed member's place, because skipping a canary would let an untested image through.

/** The hosts in the plan that the rollout is still waiting for, except those that hold a permit. */
function pending(app: RolloutState, plan: Plan): readonly NodeId[] {
  if (app.local || isOver(app.phase)) return []
  const held = new Set(app.permits.flatMap(permit => [permit.node, rosterIdOf(permit)]))
  return awaited(app, plan).filter(node => !held.has(node))
}

const isUntested = (app: RolloutState, plan: Plan): boolean =>
  activePhase(app) !== 'reversing' && plan.image !== plan.previous && countBits(app.ok) === 0

/**
 * Returns the pending hosts that the rollout may skip if they are gone. When rolling out a new image, none may be
 * skipped until one host has updated successfully.
 */
export const skippable = (app: RolloutState, plan: Plan): readonly NodeId[] =>
  isUntested(app, plan) ? [] : pending(app, plan)

/** This node's view of the other members' availability. */
export interface Presence {
  isGone(node: NodeId): boolean
  /** Whether the node is in service and its fleetd supports taking an absent host's turn in a rollout. */
  canStandIn(node: NodeId): boolean
}

/**
 * If every host of the rollout's current stage is gone, returns the one whose place `self` should take. The substitute
 * is the next host that the plan lists, or else any host that the plan selects. The ledger allows one substitute at a
 * time.
 */
export function vacantRosterId(
  app: RolloutState,
  plan: Plan,
  self: { readonly node: NodeId; readonly selected: boolean },
  { isGone, canStandIn }: Presence,
): NodeId | undefined {
  const held = app.permits.find(({ node }) => node === self.node)
  // This node may hold a permit in place of an absent host. Stop acting for that host once it is back. Voters
  // then refuse requests made in its place, so if the reply that granted the permit was lost, no retry could succeed.
  if (held !== undefined) return held.seat !== undefined && isGone(held.seat) ? held.seat : undefined
  if (!isUntested(app, plan)) return undefined
  const waiting = pending(app, plan)
  if (waiting.length === 0 || !waiting.every(node => node !== self.node && isGone(node))) return undefined
  if (app.permits.some(({ kind }) => kind === 'replace')) return undefined
  // Also skip hosts that were given up as lost (`isWrittenOff`). They may still be running, but can get no permit.
  const next = plan.roster.find(
    (node, index) => !hasBit(app.failed, index) && !isWrittenOff(app, node) && !isGone(node) && canStandIn(node),
  )
  const isNext = next === undefined ? self.selected && !plan.roster.includes(self.node) : next === self.node
  return isNext ? waiting[0] : undefined
}
