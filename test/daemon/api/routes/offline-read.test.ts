import { once } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { driftHandlers } from '../../../../daemon/api/routes/drift.ts'
import { ledgerHandlers } from '../../../../daemon/api/routes/ledger.ts'

test.each([
  ['intermittent', [], 2],
  ['intermittent', ['shore'], 0],
  ['cloud', [], 0],
])('only an offline device gives up its ledger reads early (%s, links: %j)', async (kind, links, answers) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const members = { members: () => [{ id: 'a', group: 'ships', class: kind }], links: () => links }
  const cluster = { trust: { demand: vi.fn() }, network: { self: 'a' }, members: () => members }
  const read = (_group: string, signal: AbortSignal) => once(signal, 'abort').then(() => null)
  const deps = { cluster, rollouts: { groups: { read, known: vi.fn() }, localLedgers: () => new Map() } } as never
  const request = { params: { group: 'ships' } } as never
  const { signal } = new AbortController()
  const answered = vi.fn()
  void driftHandlers(deps)['GET /v1/divergence'](request, signal).then(answered)
  void ledgerHandlers(deps)['GET /v1/ledger/:group'](request, signal).catch(answered)
  await vi.advanceTimersByTimeAsync(3_000)
  expect(answered).toHaveBeenCalledTimes(answers)
})
