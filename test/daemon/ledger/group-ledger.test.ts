import { expect, onTestFinished, test, vi } from 'vitest'
import { GroupLedger } from '../../../daemon/ledger/group-ledger.ts'
import { NoticePublisher } from '../../../daemon/ledger/notice-publisher.ts'
import { genesis } from '../../../rollout/index.ts'
import { NODES, NOW } from '../../rollout/ledger/fixtures.ts'

test('a voter gossips the value of a batch even if it first sees it in a refusal', async () => {
  const value = { ...genesis('web', NODES.slice(0, 3)), version: 5 }
  const publish = vi.spyOn(NoticePublisher.prototype, 'publish').mockReturnValue()
  const deps = { network: { self: NODES[0] }, now: () => NOW, log: { debug() {} }, onValue() {} }
  const ledger = new GroupLedger('web', deps as never)
  let known = { ...value, version: 4 }
  Object.assign(ledger, {
    view: {
      value: known,
      lastVoters: () => value,
      isKnownEra: () => false,
      update(next: typeof value) {
        const isNew = next.version > known.version
        known = next
        return isNew
      },
    },
    quorum: {
      hasProposed: () => true,
      run: vi.fn().mockResolvedValueOnce({ type: 'refused', value }).mockResolvedValue({ type: 'committed', value }),
    },
  })
  await Promise.all([1, 2].map(() => ledger.propose({ type: 'grant' } as never, new AbortController().signal)))
  expect(publish.mock.calls).toEqual([[value]])
})

test('a host that cannot get an announced value asks a neighbour before it reads from the voters', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const value = genesis('web', NODES.slice(0, 3))
  const deps = { network: { self: NODES[3] }, random: { int: () => 1 }, stopping: {}, onValue() {} }
  const asked: string[] = []
  const ledger = Object.assign(new GroupLedger('web', deps as never), {
    view: { value, lastVoters: () => value, isKnownEra: () => true, isBehind: () => true },
    announcements: { take: async () => undefined },
    useVotersOf() {},
    catchUp: async () => asked.push('neighbour'),
    read: () => new Promise(() => asked.push('voters')),
  })
  ledger.follow()
  ledger.hear({ body: { ...value, version: 5 }, signer: NODES[0] } as never, NODES[4]!)
  await vi.advanceTimersByTimeAsync(10_000)
  expect(asked).toEqual(['neighbour', 'voters'])
})
