import type { Session } from '../admission/sessions.ts'

const MIN_SILENCE_MS = 1_000
/**
 * The silence allowed on a connection, as a multiple of its handshake time. A slow handshake indicates a busy host or a
 * slow link, where reconnecting would cost more than waiting.
 */
const SILENCE_PER_HANDSHAKE = 2

type Timed = Pick<Session, 'heardAt' | 'handshakeMs'>

/** For each connection, the start time of the first request after which no bytes were received. */
const silentSince = new WeakMap<Timed, number>()

/** Returns whether a connection has been silent long enough to be presumed dead. Call when a request times out. */
export function isDeadAfterTimeout(session: Timed, askedAt: number, now: number): boolean {
  const unanswered = [silentSince.get(session) ?? askedAt, askedAt].filter(at => at > session.heardAt())
  if (unanswered.length === 0) return false
  const since = Math.min(...unanswered)
  silentSince.set(session, since)
  return now - since > Math.max(MIN_SILENCE_MS, SILENCE_PER_HANDSHAKE * session.handshakeMs)
}
