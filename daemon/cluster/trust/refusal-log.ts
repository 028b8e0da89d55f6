import type { Logger } from 'pino'
import { type CheckupResult, type Millis, type NodeId, REFUSAL_TEXTS, type Refusal } from '../../../protocol/index.ts'

/** A refused host keeps redialling, so it logs each cause at most this often. */
const LOG_INTERVAL_MS = 60_000

/** Tells the operator why members refuse this node. */
export interface RefusalLog {
  note(peer: NodeId, refusal: Refusal): void
  /** The latest refusal, for `fleetctl doctor`. */
  last(): NonNullable<CheckupResult['refusal']> | undefined
}

export function createRefusalLog(now: () => Millis, log: Logger): RefusalLog {
  const loggedAt = new Map<Refusal, number>()
  let last: ReturnType<RefusalLog['last']>
  return {
    last: () => last,
    note(peer, refusal) {
      const at = now()
      // A guess does not replace a reason that a member has just given.
      if (refusal === 'unexplained' && last !== undefined && last.reason !== refusal && at - last.at < LOG_INTERVAL_MS)
        return
      last = { at, by: peer, reason: refusal }
      if (at - (loggedAt.get(refusal) ?? Number.NEGATIVE_INFINITY) < LOG_INTERVAL_MS) return
      loggedAt.set(refusal, at)
      const { cause, remedy } = REFUSAL_TEXTS[refusal]
      log.warn({ event: 'refused', peer, reason: refusal }, `a member refused to admit this node: ${cause}; ${remedy}`)
    },
  }
}
