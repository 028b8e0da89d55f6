import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createInbox } from '../../../membership/queries/inbox.ts'
import { ANSWER, type Answer, LIMITS, millis, QUERY, type Query, type Statement } from '../../../protocol/index.ts'
import { nodeNumber, T0, unsigned } from '../support.ts'

const asker = nodeNumber(1)
const query = (change: Partial<Query> = {}, clock = T0): Statement<Query> =>
  unsigned(
    QUERY,
    {
      node: asker,
      epoch: 1,
      seq: 1,
      ltime: 1,
      name: 'q',
      payload: new Uint8Array(),
      nodes: [],
      tags: {},
      groups: [],
      zones: [],
      ack: true,
      timeoutMs: 5_000,
      ...change,
    },
    clock,
  )
const answer = (to: Statement<Query>, node: number, type: Answer['type'] = 'ack', size = 0): Statement<Answer> =>
  unsigned(ANSWER, { node: nodeNumber(node), query: to.id, type, payload: new Uint8Array(size) })
const now = millis(T0)

test('accepts each query at most once despite duplicates and reordering', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.record({ epoch: fc.integer({ min: 1, max: 3 }), seq: fc.integer({ min: 1, max: 40 }) }), {
        maxLength: 120,
      }),
      asked => {
        const inbox = createInbox(now)
        const taken = asked
          .map(each => query(each))
          .filter(each => inbox.hear(now, each) === 'take')
          .map(({ id }) => id)
        expect(new Set(taken).size).toBe(taken.length)
        // Expect every query to be accepted unless a query from a newer epoch arrived first. No query is rejected for
        // its sequence number, because all generated sequence numbers fit in the replay window.
        const expected = new Set(
          asked
            .filter(({ epoch }, at) => asked.slice(0, at).every(before => before.epoch <= epoch))
            .map(each => query(each).id),
        )
        expect(new Set(taken)).toEqual(expected)
      },
    ),
  )
})

test('rejects a query that predates daemon start or has expired', () => {
  const inbox = createInbox(millis(T0 + 1_000))
  expect(inbox.hear(millis(T0 + 2_000), query({}, T0 + 999))).toBe('late')
  expect(inbox.hear(millis(T0 + 2_000), query({}, T0 + 1_000))).toBe('take')
  const old = query({ seq: 2 }, T0 + 1_000)
  expect(inbox.hear(millis(T0 + 1_001 + 5_000 + LIMITS.clockSkew), old)).toBe('late')
})

test('allows one ack and one response per known query, until its deadline', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.nat(7_000), fc.constantFrom<Answer['type']>('ack', 'response')), { maxLength: 20 }),
      said => {
        const inbox = createInbox(now)
        const asked = query()
        expect(inbox.claimAnswer(now, asked.id, 'ack')).toBe('late')
        inbox.hear(now, asked)
        const done = new Set<string>()
        for (const [after, type] of said.sort(([a], [b]) => a - b)) {
          const expected = after > 5_000 ? 'late' : done.has(type) ? 'twice' : 'go'
          expect(inbox.claimAnswer(millis(T0 + after), asked.id, type)).toBe(expected)
          if (expected === 'go') done.add(type)
        }
      },
    ),
  )
})

test('rate-limits queries per originator', () => {
  const inbox = createInbox(now)
  const verdicts = Array.from({ length: 300 }, (_, seq) => inbox.hear(now, query({ seq: seq + 1 })))
  expect(verdicts.filter(verdict => verdict === 'take')).toHaveLength(200)
  expect(verdicts.at(-1)).toBe('too-often')
  expect(inbox.hear(now, query({ node: nodeNumber(2) }))).toBe('take')
  // A rate-limited query is not marked as seen, so it can be retried a second later.
  expect(inbox.hear(millis(T0 + 1_000), query({ seq: 300 }))).toBe('take')
  // Large queries count more towards the rate limit.
  const other = createInbox(now)
  const large = (seq: number) => other.hear(now, query({ seq, payload: new Uint8Array(64 * 1024) }))
  expect(Array.from({ length: 50 }, (_, seq) => large(seq + 1)).filter(verdict => verdict === 'take')).toHaveLength(22)
})

test('relays each response once, before the deadline, up to 1 MiB per query', () => {
  const inbox = createInbox(now)
  const asked = query()
  expect(inbox.relay(now, answer(asked, 5))).toBe(false)
  inbox.hear(now, asked)
  expect(inbox.relay(now, answer(asked, 5))).toBe(true)
  expect(inbox.relay(now, answer(asked, 5))).toBe(false)
  expect(inbox.relay(now, answer(asked, 5, 'response'))).toBe(true)
  expect(inbox.relay(millis(T0 + 5_001), answer(asked, 6))).toBe(false)
  const passed = Array.from({ length: 40 }, (_, i) => inbox.relay(now, answer(asked, 10 + i, 'response', 64 * 1024)))
  expect(passed.filter(Boolean).length * 64 * 1024).toBeLessThanOrEqual(1024 * 1024)
  expect(passed.filter(Boolean).length).toBeGreaterThan(10)
})

test('advances the Lamport clock from received queries but caps the jump', () => {
  const inbox = createInbox(now)
  inbox.hear(now, query({ ltime: 7 }))
  expect(inbox.ltime()).toBe(7)
  inbox.hear(now, query({ seq: 2, ltime: 3 }))
  expect(inbox.ltime()).toBe(7)
  inbox.hear(now, query({ seq: 3, ltime: Number.MAX_SAFE_INTEGER }))
  expect(inbox.ltime()).toBeLessThan(2 ** 21)
})

test('after a fast clock is corrected, accepts only queries sent since the daemon started', () => {
  const lead = 7_200_000
  const inbox = createInbox(millis(T0 + lead), () => lead)
  expect(inbox.hear(millis(T0 + lead + 2_000), query({}, T0 - 1))).toBe('late')
  expect(inbox.hear(millis(T0 + lead + 2_000), query({}, T0 + 2_000))).toBe('take')
})
