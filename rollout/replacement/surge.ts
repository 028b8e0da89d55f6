import type { Millis } from '../../protocol/index.ts'
import type { LedgerValue } from '../ledger/value.ts'
import { ACT_WITHIN, putBack } from './disruption.ts'
import { ASK_AGAIN, backoff, held, type Self, say } from './state.ts'
import type { ReplaceIntent } from './types.ts'
import { succeed, verify } from './verify-health.ts'

// The end of a layer that surges: the new host is healthy and confirmed, and this one hands over and goes. Nothing of this one is touched before.

/** Like everything that takes a host out of service, its drain comes right after the permit was read by quorum. */
export function handOver(m: Self, now: Millis, intent: ReplaceIntent): void {
  m.stage = { at: 'handing-over', intent, since: now, drains: false, again: null }
  m.effects.push({ type: 'reread', asked: now })
  say(m, 'verifying', 'the new host is healthy and confirmed; handing over to it')
}

export function readBeforeDrain(m: Self, now: Millis, asked: Millis, value: LedgerValue | null): void {
  if (m.stage.at !== 'handing-over' || m.stage.drains || asked < m.stage.since) return
  const { intent } = m.stage
  if (value === null) {
    m.stage = { ...m.stage, again: backoff(m, now) }
    say(
      m,
      'verifying',
      'the new host is healthy, and no quorum of voters answers: this one stays until its permit is read again',
    )
    return
  }
  m.ledger = value
  // Who was written off has no place left to keep.
  if (held(m, value, intent) === undefined && !value.fenced.includes(m.node))
    return putBack(m, intent, 'the register does not have its permit any more')
  if (now - asked > ACT_WITHIN) return handOver(m, now, intent)
  drainLast(m, intent)
}

export function drainLast(m: Self, intent: ReplaceIntent): void {
  if (m.stage.at !== 'handing-over') return
  m.stage = { ...m.stage, drains: true, again: null }
  m.effects.push({ type: 'drain', image: intent.to })
  say(m, 'draining', `draining under permit ${intent.token}: the new host has taken over`)
}

/** A host that cannot be drained stays beside the new one for as long as that takes: no harm is done, and a third would help nobody. */
export function drained(m: Self, now: Millis, answer: 'ok' | 'busy' | 'failed', reason: string): void {
  if (m.stage.at !== 'handing-over') return
  const { intent } = m.stage
  // It was healthy when the drain began, which may have been long ago.
  if (m.health.state !== 'passing') return verify(m, now, intent)
  if (answer === 'ok') return succeed(m, intent)
  m.stage = { ...m.stage, again: answer === 'busy' ? ((now + ASK_AGAIN.busy) as Millis) : backoff(m, now) }
  say(m, 'draining', `both hosts are there, and the drain hook ${answer === 'busy' ? 'is busy' : 'failed'}: ${reason}`)
}
