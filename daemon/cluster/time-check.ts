import type { Logger } from 'pino'
import { fields, LIMITS, type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { TrustedClock } from '../base/trusted-clock.ts'
import type { Network } from '../network/index.ts'
import { defineRpc, EMPTY, message } from '../network/rpc/define.ts'

/** The RPC service that reports this node's trusted time. fleetd 0.1 lacks this service. */
const TIME = defineRpc('time', { request: EMPTY, response: message(fields.time, 16) })
/**
 * The trusted clock, which signed timestamps can advance, is corrected only if it is at least this far ahead of the
 * host's clock.
 */
const MIN_LEAD_MS = 5_000
const MAX_ASKED = 5
const CHECK_INTERVAL_MS = 10_000
const REQUEST_TIMEOUT_MS = 5_000

export interface TimeCheckInit {
  readonly network: Pick<Network, 'serve' | 'request'>
  /** Neighbours that are alive, in random order. */
  readonly peers: () => readonly NodeId[]
  readonly latest: TrustedClock
  readonly wall: () => Millis
  readonly log: Pick<Logger, 'info'>
}

/**
 * Rewinds the trusted time (used for expiry checks, and normally never set back) after a host clock that ran ahead was
 * corrected. A host cannot tell a correction from a clock that was wrongly set back, so it asks its neighbours, and a
 * majority must agree. They report their trusted time, not their host clock, so setting back every clock in the fleet
 * cannot make an expired plan valid again. Nothing is sent while the trusted time matches the host's clock.
 *
 * Registers an RPC service, so call it before the network starts. The check runs periodically, and the returned
 * function runs it on demand.
 */
export function createTimeCheck({ network, peers, latest, wall, log }: TimeCheckInit): () => Promise<void> {
  TIME.serve(network, () => latest())

  /** Returns an upper bound on how far a peer's trusted time is ahead of this host's clock, or NaN on failure. */
  const aheadMs = async (peer: NodeId): Promise<number> => {
    const asked = wall()
    try {
      const time = await TIME.call(network, peer, undefined, timeLimit(REQUEST_TIMEOUT_MS))
      // Discard the measurement if the host's clock was set back during the request.
      return wall() >= asked ? time - asked : Number.NaN
    } catch {
      return Number.NaN
    }
  }

  const compare = async (): Promise<void> => {
    if (latest() - wall() < MIN_LEAD_MS) return
    const answers = await Promise.all(peers().slice(0, MAX_ASKED).map(aheadMs))
    const agreeing = answers.filter(ms => Math.abs(ms) <= LIMITS.clockSkew)
    if (2 * agreeing.length <= answers.length) return
    const before = latest()
    latest.correct(millis(wall() + Math.max(0, ...agreeing)))
    const byMs = before - latest()
    if (byMs < MIN_LEAD_MS) return
    log.info(
      { event: 'clock-corrected', byMs },
      `moved fleetd's internal clock (used for expiry checks) back by ${Math.round(byMs / 1000)} s: it was ahead of the system clock, which other members confirmed is correct`,
    )
  }
  setInterval(() => void compare(), CHECK_INTERVAL_MS).unref()
  return compare
}
