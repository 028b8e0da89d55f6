import type { NodeId, Plan } from '../../protocol/index.ts'
import { countBits, hasBit } from './bits.ts'
import { isFenced } from './exclusions.ts'
import { seatOf } from './seat.ts'
import { activePhase, isOver } from './stages.ts'
import { awaited } from './stall.ts'
import type { RolloutState } from './value.ts'

// Keeps departed roster members from blocking a rollout, normally by skipping them. But if no host has tried the image
// yet, another host takes the departed member's place, because skipping a canary would let an untested image through.

/** The roster entries that the rollout waits for and for which no permit is held. */
function pending(value: RolloutState, plan: Plan): readonly NodeId[] {
  if (value.local || isOver(value.phase)) return []
  const held = new Set(value.permits.flatMap(permit => [permit.node, seatOf(permit)]))
  return awaited(value, plan).filter(node => !held.has(node))
}

const isUntested = (value: RolloutState, plan: Plan): boolean =>
  activePhase(value) !== 'reversing' && plan.image !== plan.previous && countBits(value.ok) === 0

/** Returns the roster entries that may be skipped now. The list is empty until a host has tried the image. */
export const skippable = (value: RolloutState, plan: Plan): readonly NodeId[] =>
  isUntested(value, plan) ? [] : pending(value, plan)

/** This node's view of the other members' availability. */
export interface Presence {
  isGone(node: NodeId): boolean
  /** Whether the node is in service and its fleetd supports taking over another host's roster entry. */
  canStandIn(node: NodeId): boolean
}

/**
 * Returns the roster entry that `self` should take over if every host of the current stage is gone. The stand-in is the
 * next host of the roster, or else any host that the plan selects. The reducer admits one stand-in at a time.
 */
export function vacantSeat(
  value: RolloutState,
  plan: Plan,
  self: { readonly node: NodeId; readonly selected: boolean },
  { isGone, canStandIn }: Presence,
): NodeId | undefined {
  const held = value.permits.find(({ node }) => node === self.node)
  // Keep standing in only while the original host is gone. Once that host is back, voters refuse stand-in requests for
  // its roster entry, so this node could never recover a permit whose grant reply was lost.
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
