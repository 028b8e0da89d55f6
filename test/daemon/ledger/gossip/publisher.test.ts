import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { ValuePublisher } from '../../../../daemon/ledger/gossip/publisher.ts'
import { NOW, plan } from '../../../rollout/ledger/fixtures.ts'
import { applied, ledgerWith } from '../../../rollout/ledger/formats.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

const started = applied(ledgerWith({}, 'per-app'), { type: 'start', plan: plan(), now: NOW })
const at = (version: number) => ({ ...started, version })

function voter() {
  const gossiped: number[] = []
  const news = { keep: ({ value }: { value: typeof started }) => gossiped.push(value.version) }
  const deps = {
    network: { publish() {} },
    trust: { sign: () => ({ bytes: new Uint8Array() }) },
    stats: {},
    members: { takeDeltas: () => false },
  }
  return { gossiped, publisher: new ValuePublisher(news as never, undefined as never, deps as never) }
}

test('a voter does not gossip a value that the proposer already gossiped', () => {
  const { gossiped, publisher } = voter()
  publisher.backUp(at(5))
  publisher.heard(at(5))
  vi.runAllTimers()
  expect(gossiped).toEqual([])
})

test('a voter gossips the latest ledger value if the proposer has gossiped only an older one', () => {
  const { gossiped, publisher } = voter()
  publisher.backUp(at(5))
  publisher.heard(at(4))
  vi.runAllTimers()
  expect(gossiped).toEqual([5])
})

test('a voter gossips a ledger write itself if the proposer has not gossiped it in time', () => {
  const { gossiped, publisher } = voter()
  for (const version of [5, 6]) {
    publisher.backUp(at(version))
    vi.advanceTimersByTime(1_000)
  }
  expect(gossiped).toEqual([6])
})

test("a voter immediately gossips another voter's write if the ledger has the legacy format", () => {
  const { gossiped, publisher } = voter()
  publisher.backUp({ ...ledgerWith({}, 'legacy'), version: 5 })
  expect(gossiped).toEqual([5])
})

test("in a large rollout, a voter waits longer before it gossips a write on the proposer's behalf", () => {
  const { gossiped, publisher } = voter()
  publisher.backUp({ ...at(5), apps: started.apps.map(app => ({ ...app, budget: { hosts: 25, perZone: null } })) })
  vi.advanceTimersByTime(21_000)
  expect(gossiped).toEqual([])
  vi.advanceTimersByTime(1_000)
  expect(gossiped).toEqual([5])
})
