import type { Millis, NodeId } from '../../protocol/index.ts'
import type { LedgerValue } from './value.ts'

// The steps by which a member leaves without costing a ledger its quorum. A proposal to change the voters can be
// delayed indefinitely, but commits only in the epoch in which they were chosen. So a member that agreed to become a
// voter may leave only after that epoch has closed.

/**
 * What a leaving member does next. `value` is from a quorum read that began after it stopped accepting offers, and
 * `offeredIn` is the newest epoch in which it accepted one, or 0.
 *
 * - `hand-off`: propose a set of voters without itself, and read again.
 * - `withdraw`: ask a voter to close the epoch, and read again.
 */
export function nextLeaveStep(value: LedgerValue, self: NodeId, offeredIn: number): 'hand-off' | 'withdraw' | 'leave' {
  if (value.voters.includes(self)) return 'hand-off'
  return value.epoch <= offeredIn ? 'withdraw' : 'leave'
}

/**
 * The minimum age of an epoch before a leaving member may have it closed. Voters cannot verify that the member was
 * offered a vote, so any member can ask. The delay leaves time for other changes to commit.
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
