import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createPlans } from '../../../daemon/ledger/index.ts'
import { recoveryOf } from '../../../daemon/ledger/recovery-draft.ts'
import { type Recovery, seededRandom } from '../../../protocol/index.ts'
import { draftRecovery, genesis, type LedgerValue, successor } from '../../../rollout/index.ts'
import { plan } from '../../rollout/ledger/fixtures.ts'
import { soon } from '../network/support.ts'
import { diskWith, ids, ledgerPeers, now, type Peer } from './peers.ts'

// The founder, whom the policy names as the only first voter, is gone.

const FOUNDER = ids[0]!
const closed: LedgerValue = { ...genesis('web', [FOUNDER]), version: 7, generation: 3, successors: ids.slice(1, 4) }
const second = successor(closed)

let peers: ReturnType<typeof ledgerPeers>
const start: typeof peers.start = (at, disk) => peers.start(at, disk)

const survey = async ({ quorum, news }: Peer) => quorum.survey(await news.gather(soon()), soon())
const draft = (found: Awaited<ReturnType<typeof survey>>, plans = createPlans()): Recovery =>
  recoveryOf(found, {
    all: [1, 2, 3, 4, 5].map(at => ({
      ...{ id: ids[at]!, name: `n${at}`, status: 'alive', health: 'passing' as const, group: 'web', zone: 'z' },
      ...{ tags: {}, class: 'server', layers: [], features: [], taint: [], addresses: [] },
    })),
    plans,
    ...{ now: now(), random: seededRandom(1), mayBeOut: [], unreached: undefined, disputed: undefined },
  }).recovery

beforeEach(() => {
  peers = ledgerPeers()
})
afterEach(() => peers.stop())

test('voters that start again find one another by what is on their disks', async () => {
  const [one] = [await start(1, diskWith(second)), await start(2, diskWith(second))]
  expect(await one.quorum.read(soon())).toMatchObject({ epoch: 2, version: 8 })
})

test('a host that knows nothing asks its neighbours where the voters are', async () => {
  const [, , stranger] = [await start(1, diskWith(second)), await start(2, diskWith(second)), await start(5)]
  expect(await stranger.groups.read('web', soon())).toMatchObject({ epoch: 2, version: 8 })
})

test('one that looked in vain, because it had no neighbours yet, finds them once it has', async () => {
  const stranger = await start(5)
  const looking = stranger.groups.read('web', soon())
  await start(1, diskWith(second))
  await start(2, diskWith(second))
  expect(await looking).toMatchObject({ epoch: 2 })
})

test('neighbours that are too busy to answer take nothing of the time in which the voters are read', async () => {
  const [one] = [await start(1, diskWith(second)), await start(2, diskWith(second))]
  for (const at of [3, 4]) (await start(at)).network.serve('ledger-news', () => new Promise(() => undefined))
  // The voters are no neighbours of each other.
  peers.up.splice(0, 2)
  expect(await one.groups.read('web', AbortSignal.timeout(2_000))).toMatchObject({ epoch: 2, version: 8 })
})

test('it is said that nobody answers, however long one could wait: it may be this host that is cut off', async () => {
  const one = await start(1, diskWith(second))
  vi.useFakeTimers()
  try {
    const reading = one.groups.read('web', new AbortController().signal)
    await vi.advanceTimersByTimeAsync(60_000)
    expect(await Promise.race([reading, 'still waiting'])).toBeNull()
  } finally {
    vi.useRealTimers()
  }
})

test('what a neighbour says is only where to look: without a quorum nothing is known', async () => {
  const [, stranger] = [await start(1, diskWith(second)), await start(5)]
  expect(await stranger.groups.read('web', AbortSignal.timeout(500))).toBeNull()
  expect(stranger.groups.known('web')).toBeUndefined()
})

test('a ledger whose voters answer is not recovered by a host that knows nothing of it', async () => {
  const [, , stranger] = [await start(1, diskWith(second)), await start(2, diskWith(second)), await start(5)]
  const found = await survey(stranger)
  expect(found.newest).toMatchObject({ epoch: 2, version: 8 })
  expect([...found.silent.keys()]).toEqual([ids[3]])
  expect(() => draft(found)).toThrow(/2 of the 3 voters .* is not lost/)
})

test('a recovery goes on from what a single voter that is left has on its disk', async () => {
  const newest = { ...second, version: 12, generation: 5 }
  const [, stranger] = [await start(1, diskWith(newest, second)), await start(5)]
  const found = await survey(stranger)
  expect([...found.silent].map(([node, reason]) => [node, reason.length > 0])).toEqual([
    [ids[2], true],
    [ids[3], true],
  ])
  expect(draft(found)).toMatchObject({ version: 13, generation: 105, lost: [ids[2], ids[3]] })
})

test('successors are asked where those who made way for them are gone', async () => {
  const [one] = [await start(1), await start(2, diskWith(second)), await start(3, diskWith(second))]
  const found = await one.quorum.survey(closed, soon())
  expect(found.newest.epoch).toBe(2)
  expect(() => draft(found)).toThrow(/is not lost/)
})

test('successors that do not answer are lost too', async () => {
  const one = await start(1)
  const found = await one.quorum.survey(closed, soon())
  expect([...found.silent.keys()].sort()).toEqual([FOUNDER, ids[2], ids[3]].sort())
  expect(draft(found).lost.toSorted()).toEqual([FOUNDER, ids[2], ids[3]].sort())
})

test('a ledger that plans were made for does not begin anew from nothing', async () => {
  const stranger = await start(5)
  const found = await survey(stranger)
  expect(draft(found)).toMatchObject({ generation: 100, lost: [FOUNDER] })
  const plans = createPlans()
  plans.add(plan({ group: 'web' }))
  expect(() => draft(found, plans)).toThrow(/no reachable host has any state of its ledger/)
})

test('a voter that goes by a recovery already is not counted among the silent ones', async () => {
  const recovery = draftRecovery(second, {
    ...{ voters: [ids[1]!], lost: [ids[2]!, ids[3]!], members: [], planned: 3, now: now(), chance: 1 },
  })
  const [one, stranger] = [await start(1, diskWith(second)), await start(5)]
  one.view.acceptRecovery(recovery)
  await expect(survey(stranger)).rejects.toThrow(
    /a recovery .* is signed already.*wait until this host has received it/,
  )
  // The same said by the voter itself, to a host that knows where it is.
  await expect(stranger.quorum.survey(second, soon())).rejects.toThrow(/is signed already/)
  stranger.view.acceptRecovery(recovery)
  expect((await survey(stranger)).newest.epoch).toBe(recovery.epoch)
})

test('a recovery that would not fit the ledger is refused before it is signed', () => {
  const overflow = { denied: new Uint8Array(62 * 1024), fenced: new Uint8Array() }
  const silent = new Map(second.voters.slice(1).map(node => [node, 'gone'] as const))
  const found = { newest: second, silent, abstaining: new Set(), hasLostState: false }
  expect(draft(found).lost).toEqual([...silent.keys()])
  expect(() => draft({ ...found, newest: { ...second, overflow } })).toThrow(/has no room for a permit/)
})
