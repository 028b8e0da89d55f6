import { expect, test } from 'vitest'
import { millis } from '../../../protocol/index.ts'
import { AlertTable, type DeliveryResult, messagesOf, Outbox } from '../../../rollout/index.ts'
import { change } from '../../daemon/alerts/fixtures.ts'
import { NODES } from '../ledger/fixtures.ts'

/** Queues a message for each alert, and returns the attempts of an hour as `second: alert`. */
function attempts(alerts: number, answer: (attempt: number) => DeliveryResult, turn = 0): string[] {
  const outbox = new Outbox([], millis(0))
  for (let at = 1; at <= alerts; at++) outbox.add(messagesOf([change(at)], 'web1', 0)[0]!, millis(0))
  const made: string[] = []
  for (let second = 1; second <= 3600; second++) {
    const now = millis(second * 1000)
    const message = outbox.next(now, { turn, isInMinority: false, awakeSince: -60_000 })
    if (message === undefined) continue
    outbox.finished(answer(made.length), now)
    made.push(`${second}: ${Number(message.alerts[0]!.id)}`)
  }
  return made
}

const SENT = { type: 'sent' } as const

test('messages go in order and over a second apart, and a later sender waits for its turn', () => {
  expect(attempts(3, () => SENT)).toEqual(['2: 1', '4: 2', '6: 3'])
  expect(attempts(1, () => SENT, 2)).toEqual(['26: 1'])
  expect(attempts(1, () => SENT, -1)).toEqual([])
})

test('a failed message is retried with a growing delay, or after the time that the receiver asks for', () => {
  const failed = { type: 'failed', reason: '' } as const
  expect(attempts(2, at => (at < 3 ? failed : SENT))).toEqual(['2: 1', '4: 1', '8: 1', '16: 1', '18: 2'])
  expect(attempts(1, at => (at < 1 ? { ...failed, retryAfterMs: 90_000 } : SENT))).toEqual(['2: 1', '92: 1'])
})

test('a message that the receiver rejects makes way for the next', () => {
  expect(attempts(2, at => (at < 3 ? { type: 'rejected', reason: '' } : SENT))).toEqual([
    '2: 1',
    '4: 1',
    '8: 1',
    '16: 2',
  ])
})

test('a deleted webhook is asked only a few times an hour', () => {
  expect(attempts(5, () => ({ type: 'refused', reason: '' }))).toHaveLength(8)
})

test("an alert that is known from a neighbour's table is still sent when its event arrives, but only once", () => {
  const [neighbour, table] = [new AlertTable(), new AlertTable()]
  expect(neighbour.apply([change(1)], NODES[0]!, millis(0))).toHaveLength(1)
  expect(neighbour.apply([change(1)], NODES[1]!, millis(0))).toEqual([])
  table.merge(neighbour.all())
  expect(table.open()).toHaveLength(1)
  expect(table.apply([change(1)], NODES[0]!, millis(0))).toHaveLength(1)
  expect(table.apply([change(1)], NODES[1]!, millis(0))).toEqual([])
})
