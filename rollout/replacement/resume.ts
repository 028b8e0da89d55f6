import type { Millis } from '../../protocol/index.ts'
import type { LedgerValue } from '../ledger/value.ts'
import { drain, putBack, reread } from './disruption.ts'
import { proposeRelease, released } from './release.ts'
import { backoff, held, type Self, say } from './state.ts'
import type { Intent, ReplaceIntent } from './types.ts'
import { recover, revert, verify } from './verify-health.ts'

// After a restart with an intent on disk.

/** The register has been read: is the permit still ours? */
export function takeUp(m: Self, now: Millis, intent: Intent, value: LedgerValue | null): void {
  if (value === null) {
    // What has begun is judged and, where it failed, taken back with no word of the register, as it would have been without the restart: it may be the new image that
    // keeps the voters away.
    if (hasBegun(m, intent)) return intent.failure === null ? verify(m, now, intent) : revert(m, intent, intent.failure)
    m.stage = { at: 'resuming', intent, again: backoff(m, now) }
    return
  }
  m.ledger = value
  m.failures = 0
  resume(m, now, intent, value)
}

function resume(m: Self, now: Millis, intent: Intent, value: LedgerValue): void {
  if (held(m, value, intent) === undefined) {
    // It was written off, or its ledger was recovered: then it holds another permit, which it may give back once it is in service.
    if (intent.act === 'release') return released(m, now, intent)
    // Written off for good while another host was there in its place: that one serves, and this one is to go. If it is not well, its time runs out.
    if (m.surges && intent.failure === null && value.fenced.includes(m.node)) return verify(m, now, intent)
    const reason = 'the register does not have its permit any more'
    if (m.current === intent.from) return putBack(m, intent, reason)
    m.stage = { at: 'recovering', intent, since: now, outcome: 'rolledback', reason }
    say(m, 'verifying', reason)
    return recover(m, now)
  }
  if (intent.act === 'release') {
    m.stage = { at: 'releasing', intent, again: null }
    return proposeRelease(m, intent)
  }
  // What is to be launched is launched once, and what is to be ended may have been.
  if (m.surges) return intent.failure === null ? reread(m, now, intent) : revert(m, intent, intent.failure)
  // Back on the image before it may still be out of service.
  if (intent.failure !== null) return revert(m, intent, intent.failure)
  if (isDone(m, intent)) return verify(m, now, intent)
  drain(m, now, intent)
}

/** Its host is out of service, or on its new image: there is no way to leave all as it was. One that surges is in service whatever it has begun. */
export const hasBegun = (m: Self, intent: Intent): intent is ReplaceIntent =>
  intent.act === 'replace' && !m.surges && (intent.failure !== null || isDone(m, intent))

/** The new image is in place. What a renewal puts there has the same name; only that the slot is not marked any more shows that it was done. */
const isDone = ({ current, mark }: Self, { from, to }: ReplaceIntent): boolean =>
  current === to && !(from === to && mark !== null)
