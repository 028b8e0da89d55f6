import type { Millis, NodeId } from '../../../protocol/index.ts'
import type { LedgerValue } from '../state/value.ts'

// Lets a member leave without costing a ledger its quorum. If the member agreed to become a voter, a delayed proposal
// could make it one after it has left. Such a proposal can commit only in the epoch in which the member was chosen, so
// the member waits for that epoch to end.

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
 * A leaving member can ask the voters to start a new epoch, to cancel any pending change that would make it a voter.
 * They cannot verify that it needs to, so any member can ask. The current epoch must be at least this old, so that
 * repeated requests cannot starve other writes.
 */
const MIN_EPOCH_AGE_MS = 5_000

/** The newest epoch that a voter knows, and the time at which it first saw that epoch. */
export interface SeenEpoch {
  readonly epoch: number
  readonly since: Millis
}

export const seeEpoch = (seen: SeenEpoch | undefined, epoch: number, now: Millis): SeenEpoch =>
  seen?.epoch === epoch ? seen : { epoch, since: now }

/**
 * Whether `epoch` is current and old enough for a voter to end it at a leaving member's request. Ending it voids any
 * delayed proposal to make that member a voter.
 */
export const mayCloseEpoch = (seen: SeenEpoch, epoch: number, now: Millis): boolean =>
  seen.epoch === epoch && now - seen.since >= MIN_EPOCH_AGE_MS
