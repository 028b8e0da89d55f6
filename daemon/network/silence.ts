import type { Session } from './sessions.ts'

const MIN_SILENCE_MS = 1_000
/** A slow handshake shows a busy host or a slow link, where the next one would cost more than waiting does. */
const SILENCE_PER_HANDSHAKE = 2

type Timed = Pick<Session, 'heardAt' | 'handshakeMs'>

/** When the first request began that got no byte in return. */
const silentSince = new WeakMap<Timed, number>()

/** Call when a request has timed out. Whether its connection has been silent for so long that it is presumed dead. */
export function isDeadAfterTimeout(session: Timed, askedAt: number, now: number): boolean {
  const unanswered = [silentSince.get(session) ?? askedAt, askedAt].filter(at => at > session.heardAt())
  if (unanswered.length === 0) return false
  const since = Math.min(...unanswered)
  silentSince.set(session, since)
  return now - since > Math.max(MIN_SILENCE_MS, SILENCE_PER_HANDSHAKE * session.handshakeMs)
}
