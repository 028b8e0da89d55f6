import { getEventListeners } from 'node:events'
import { expect, test } from 'vitest'
import { seededRandom } from '../../../../protocol/index.ts'
import { createLedgerClient, genesis, KnownEpoch, type VoterRequest } from '../../../../rollout/index.ts'
import { NODES, NOW } from '../fixtures.ts'

const pause = { type: 'pause', reason: '', now: NOW, meant: { generation: 1, wave: 0 } } as const

test('a cancelled proposal stops waiting without letting later proposals jump the queue', async () => {
  const asked: VoterRequest[] = []
  const client = createLedgerClient({
    self: NODES[0]!,
    epoch: new KnownEpoch(genesis('web', NODES.slice(0, 3))),
    known: () => undefined,
    plan: () => undefined,
    send: (_voter, request) => {
      asked.push(request)
      return new Promise(() => undefined)
    },
    mayWrite: () => true,
    random: seededRandom(1),
    now: () => NOW,
  })
  const first = new AbortController()
  const second = new AbortController()
  const third = new AbortController()
  const slow = client.propose(pause, first.signal)
  const given = client.propose(pause, second.signal)
  const next = client.propose(pause, third.signal)
  await new Promise(setImmediate)
  const before = asked.length
  second.abort()
  expect(await given).toMatchObject({ type: 'no-quorum' })
  await new Promise(setImmediate)
  expect(asked.length).toBe(before)
  first.abort()
  expect(await slow).toMatchObject({ type: 'no-quorum' })
  await new Promise(setImmediate)
  expect(asked.length).toBeGreaterThan(before)
  expect(getEventListeners(third.signal, 'abort')).toHaveLength(1)
  third.abort()
  await next
})
