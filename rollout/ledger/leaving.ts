import type { Millis, NodeId } from '../../protocol/index.ts'
import type { LedgerValue } from './value.ts'

// Lets a member leave without costing a ledger its quorum. A proposal to change the voters can be delayed indefinitely,
// but can commit only in the epoch in which the new voters were chosen. So a member that agreed to become a voter may
// leave only after that epoch has closed.

/**
 * Decides a leaving member's next step. `value` is from a quorum read that began after the member stopped accepting
 * offers to become a voter. `offeredIn` is the newest epoch in which the member accepted such an offer, or 0.
 *
 * - `hand-off`: propose a set of voters that excludes the member, and read again.
 * - `withdraw`: ask a voter to close the epoch, and read again.
 */
export function nextLeaveStep(value: LedgerValue, self: NodeId, offeredIn: number): 'hand-off' | 'withdraw' | 'leave' {
  if (value.voters.includes(self)) return 'hand-off'
  return value.epoch <= offeredIn ? 'withdraw' : 'leave'
}

/**
 * The minimum age of an epoch before a leaving member may have it closed. Any member can request this, since voters
 * cannot verify that the member was invited to become a voter. The minimum age keeps repeated requests from starving
 * other writes.
 */
const MIN_EPOCH_AGE_MS = 5_000

/** The newest epoch that a voter knows, and the time at which it first saw that epoch. */
export interface SeenEpoch {
  readonly epoch: number
  readonly since: Millis
}

export const seeEpoch = (seen: SeenEpoch | undefined, epoch: number, now: Millis): SeenEpoch =>
  seen?.epoch === epoch ? seen : { epoch, since: now }

/** Whether a voter may close `epoch` at the request of a leaving member. */
export const mayCloseEpoch = (seen: SeenEpoch, epoch: number, now: Millis): boolean =>
  seen.epoch === epoch && now - seen.since >= MIN_EPOCH_AGE_MS
