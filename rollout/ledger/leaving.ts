import type { Millis, NodeId } from '../../protocol/index.ts'
import type { LedgerValue } from './value.ts'

// A proposal to change the voters can be delayed for any time, but commits only in the epoch in which they were chosen.
// So a member that accepted an offer to vote is free to leave once that epoch has closed, and no sooner.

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

/** Only the proposer knows of an offer, so any member may withdraw. This leaves each epoch time for other changes. */
const MIN_EPOCH_AGE_MS = 5_000

/** A voter's newest epoch, and since when it has known it. */
export interface SeenEpoch {
  readonly epoch: number
  readonly since: Millis
}

export const seeEpoch = (seen: SeenEpoch | undefined, epoch: number, now: Millis): SeenEpoch =>
  seen?.epoch === epoch ? seen : { epoch, since: now }

/** Whether a voter proposes to close `epoch` for a member that withdraws. */
export const mayCloseEpoch = (seen: SeenEpoch, epoch: number, now: Millis): boolean =>
  seen.epoch === epoch && now - seen.since >= MIN_EPOCH_AGE_MS
