import type { Logger } from 'pino'
import {
  type CheckupResult,
  describeRejection,
  type Millis,
  type NodeId,
  type Refusal,
  type Rejection,
} from '../../../protocol/index.ts'

/** The minimum interval between log lines for one refusal reason. A refused host redials and is refused repeatedly. */
const LOG_INTERVAL_MS = 60_000

/** Tells the operator why members refuse this node. */
export interface RefusalLog {
  note(peer: NodeId, rejection: Rejection): void
  /** The latest refusal, for `fleetctl doctor`. */
  last(): NonNullable<CheckupResult['refusal']> | undefined
}

export function createRefusalLog(now: () => Millis, log: Logger): RefusalLog {
  const loggedAt = new Map<Refusal, number>()
  let last: ReturnType<RefusalLog['last']>
  return {
    last: () => last,
    note(peer, rejection) {
      const refusal = rejection.reason
      const at = now()
      // Do not overwrite a recent explicit reason with an unexplained refusal.
      if (refusal === 'unexplained' && last !== undefined && last.reason !== refusal && at - last.at < LOG_INTERVAL_MS)
        return
      last = { at, by: peer, ...rejection }
      if (at - (loggedAt.get(refusal) ?? Number.NEGATIVE_INFINITY) < LOG_INTERVAL_MS) return
      loggedAt.set(refusal, at)
      const { cause, remedy } = describeRejection(rejection)
      const what = refusal === 'token-expired' ? 'cannot join' : 'a member refused to admit this node'
      log.warn({ event: 'refused', peer, reason: refusal }, `${what}: ${cause}; ${remedy}`)
    },
  }
}
