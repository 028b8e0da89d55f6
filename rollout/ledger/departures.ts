import type { NodeId, Plan } from '../../protocol/index.ts'
import { countBits, hasBit } from './bits.ts'
import { isFenced } from './exclusions.ts'
import { seatOf } from './seat.ts'
import { activePhase, isOver } from './stages.ts'
import { awaited } from './stall.ts'
import type { RolloutState } from './value.ts'

// A roster member that is gone must not hold up a rollout. It is skipped, or, while no host has tried the image, another
// host stands in for it: otherwise a canary that left would let an untested image through.

/** The roster entries that the rollout waits for and for which no permit is held. */
function pending(value: RolloutState, plan: Plan): readonly NodeId[] {
  if (value.local || isOver(value.phase)) return []
  const held = new Set(value.permits.flatMap(permit => [permit.node, seatOf(permit)]))
  return awaited(value, plan).filter(node => !held.has(node))
}

const isUntested = (value: RolloutState, plan: Plan): boolean =>
  activePhase(value) !== 'reversing' && plan.image !== plan.previous && countBits(value.ok) === 0

/** The roster entries that a `skip` may name now. */
export const skippable = (value: RolloutState, plan: Plan): readonly NodeId[] =>
  isUntested(value, plan) ? [] : pending(value, plan)

/** How one node sees the others. */
export interface Presence {
  isGone(node: NodeId): boolean
  /** The node is in service, and its fleetd knows how to stand in. */
  canStandIn(node: NodeId): boolean
}

/**
 * The roster entry that `self` should take over because every host of the current stage is gone. That falls to the next
 * host of the roster, or, if there is none, to any host that the plan selects. The reducer lets one at a time try.
 */
export function vacantSeat(
  value: RolloutState,
  plan: Plan,
  self: { readonly node: NodeId; readonly selected: boolean },
  { isGone, canStandIn }: Presence,
): NodeId | undefined {
  const held = value.permits.find(({ node }) => node === self.node)
  // Voters refuse requests for the entry of a host that is back, so a permit whose answer was lost could not be claimed.
  if (held !== undefined) return held.seat !== undefined && isGone(held.seat) ? held.seat : undefined
  if (!isUntested(value, plan)) return undefined
  const waiting = pending(value, plan)
  if (waiting.length === 0 || !waiting.every(node => node !== self.node && isGone(node))) return undefined
  if (value.permits.some(({ kind }) => kind === 'replace')) return undefined
  // A host that was written off may still be running, but gets no permit.
  const next = plan.roster.find(
    (node, index) => !hasBit(value.failed, index) && !isFenced(value, node) && !isGone(node) && canStandIn(node),
  )
  const isNext = next === undefined ? self.selected && !plan.roster.includes(self.node) : next === self.node
  return isNext ? waiting[0] : undefined
}
