import { expect, onTestFinished, test, vi } from 'vitest'
import { ValuePublisher } from '../../../daemon/ledger/gossip/publisher.ts'
import { GroupLedger } from '../../../daemon/ledger/group-ledger.ts'
import { genesis, type LedgerValue } from '../../../rollout/index.ts'
import { NODES, NOW, plan } from '../../rollout/ledger/fixtures.ts'
import { applied, ledgerWith } from '../../rollout/ledger/formats.ts'

test('a proposer gossips its committed value even if a refused proposal returned that value first', async () => {
  const value = { ...genesis('web', NODES.slice(0, 3)), version: 5 }
  const publish = vi.spyOn(ValuePublisher.prototype, 'publish').mockReturnValue()
  const deps = {
    network: { self: NODES[0] },
    members: { pollFilter() {} },
    now: () => NOW,
    log: { debug() {} },
    onValue() {},
  }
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

const rolling = applied(
  { ...ledgerWith({}, 'per-app'), voters: NODES.slice(0, 3) },
  { type: 'start', plan: plan({ maxUnavailable: 3 }), now: NOW },
)
const newer = { ...rolling, version: rolling.version + 1 }

/** Creates a non-voter that follows the ledger by polling a neighbour every 2.5 s. `answer` produces each reply. */
function follower(value: LedgerValue, answer: () => Promise<object | undefined> = async () => undefined) {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const deps = {
    network: { self: NODES[3] },
    random: { int: () => 1, pick: ([first]) => first },
    stopping: {},
    onValue() {},
    log: { debug() {} },
    members: {
      isGroup: () => true,
      isOldRelease: () => false,
      neighbours: () => [NODES[4]],
      pollFilter: () => all => all,
    },
    plans: new Map(),
  }
  const asked: string[] = []
  const view = {
    value,
    lastVoters: () => value,
    isKnownEra: () => true,
    isBehind: ({ version }: LedgerValue): boolean => version > view.value.version,
  }
  const ledger = Object.assign(new GroupLedger('web', deps as never), {
    view,
    announcements: { take: async () => undefined },
    news: { askNeighbour: () => asked.push('neighbour') && answer() },
    useVotersOf() {},
    read: () => new Promise(() => asked.push('voters')),
  })
  ledger.follow()
  return { ledger, view, asked }
}

test('when a newer ledger version is announced, asks three neighbours for it before asking the voters', async () => {
  const value = genesis('web', NODES.slice(0, 3))
  const { ledger, asked } = follower(value)
  ledger.hear({ body: { ...value, version: 5 }, signer: NODES[0] } as never, NODES[4]!)
  await vi.advanceTimersByTimeAsync(10_000)
  expect(asked).toEqual(['neighbour', 'neighbour', 'neighbour', 'voters'])
})

test('does not query the voters if gossip confirms the ledger state received from a neighbour', async () => {
  const { view, asked } = follower(rolling, async () => ({ value: newer, signer: NODES[4] }))
  await vi.advanceTimersByTimeAsync(4_000)
  view.value = newer
  await vi.advanceTimersByTimeAsync(60_000)
  expect(new Set(asked)).toEqual(new Set(['neighbour']))
})

test('reads from the voters if a ledger value from a neighbour cannot be verified in time', async () => {
  const { asked } = follower(rolling, async () => ({ value: newer, signer: NODES[4] }))
  await vi.advanceTimersByTimeAsync(10_000)
  expect(asked.at(-1)).toBe('voters')
})

test('a host that is catching up reads from the voters as soon as a neighbour has a newer ledger value', async () => {
  const { ledger, asked } = follower(rolling, async () => ({ value: newer, signer: NODES[4] }))
  await ledger.catchUp(NODES[4])
  await vi.advanceTimersByTimeAsync(10)
  expect(asked).toEqual(['neighbour', 'voters'])
})

test('polls neighbours for ledger updates less often while they time out, and normally once they reply', async () => {
  let isSlow = true
  const timeOut = () => new Promise<never>((_, reject) => setTimeout(reject, 5_000, new Error('timeout')))
  const { asked } = follower(rolling, async () => (isSlow ? timeOut() : undefined))
  await vi.advanceTimersByTimeAsync(60_000)
  expect(asked.splice(0)).toHaveLength(3)
  isSlow = false
  await vi.advanceTimersByTimeAsync(60_000)
  expect(asked).toHaveLength(20)
})
