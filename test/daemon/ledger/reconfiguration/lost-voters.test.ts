import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createPlans } from '../../../../daemon/ledger/index.ts'
import { recoveryOf } from '../../../../daemon/ledger/recovery/draft.ts'
import { type Recovery, seededRandom } from '../../../../protocol/index.ts'
import { draftRecovery, genesis, type LedgerValue, successor } from '../../../../rollout/index.ts'
import { plan } from '../../../rollout/ledger/fixtures.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { soon } from '../../network/support.ts'
import { diskWith, ids, ledgerPeers, now, type Peer } from '../peers.ts'

// Tests voter discovery and ledger recovery after the fleet loses its first node (the founder). The policy names the
// founder as the only initial voter.

const FOUNDER = ids[0]!
const closed: LedgerValue = { ...genesis('web', [FOUNDER]), version: 7, generation: 3, successors: ids.slice(1, 4) }
const second = successor(closed)

let peers: ReturnType<typeof ledgerPeers>
const start: typeof peers.start = (at, disk) => peers.start(at, disk)

const survey = async ({ quorum, news }: Peer) => quorum.survey(await news.gather(soon()), soon())
const draft = (found: Awaited<ReturnType<typeof survey>>, plans = createPlans()): Recovery =>
  recoveryOf(found, {
    all: [1, 2, 3, 4, 5].map(at => ({
      id: ids[at]!,
      name: `n${at}`,
      status: 'alive',
      health: 'passing' as const,
      group: 'web',
      zone: 'z',
      tags: {},
      class: 'server',
      layers: [],
      features: [],
      taint: [],
      addresses: [],
    })),
    plans,
    now: now(),
    random: seededRandom(1),
    mayBeOut: [],
    unreached: undefined,
    disputed: undefined,
  }).recovery

beforeEach(() => {
  peers = ledgerPeers()
})
afterEach(() => peers.stop())

test('restarted voters find each other from their stored state', async () => {
  const [one] = [await start(1, diskWith(second)), await start(2, diskWith(second))]
  expect(await one.quorum.read(soon())).toMatchObject({ epoch: 2, version: 8 })
})

test('a new host discovers the voters through its neighbours', async () => {
  const [, , stranger] = [await start(1, diskWith(second)), await start(2, diskWith(second)), await start(5)]
  expect(await stranger.groups.read('web', soon())).toMatchObject({ epoch: 2, version: 8 })
})

test('retries voter discovery once the host has neighbours', async () => {
  speedUpTime()
  const stranger = await start(5)
  const looking = stranger.groups.read('web', soon())
  await start(1, diskWith(second))
  await start(2, diskWith(second))
  expect(await looking).toMatchObject({ epoch: 2 })
})

test('unresponsive neighbours do not delay a read from the voters', async () => {
  speedUpTime()
  const [one] = [await start(1, diskWith(second)), await start(2, diskWith(second))]
  for (const at of [3, 4]) (await start(at)).network.serve('ledger-news', () => new Promise(() => undefined))
  // Remove both voters from the neighbour list, so that only the unresponsive members remain as neighbours.
  peers.up.splice(0, 2)
  expect(await one.groups.read('web', AbortSignal.timeout(2_000))).toMatchObject({ epoch: 2, version: 8 })
})

test('a read without quorum returns null within a minute, even with no caller timeout', async () => {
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

test("does not trust a neighbour's ledger value unless a quorum of voters confirms it", async () => {
  const [, stranger] = [await start(1, diskWith(second)), await start(5)]
  expect(await stranger.groups.read('web', AbortSignal.timeout(500))).toBeNull()
  expect(stranger.groups.known('web')).toBeUndefined()
})

test('a new host refuses to recover a ledger that still has a quorum', async () => {
  const [, , stranger] = [await start(1, diskWith(second)), await start(2, diskWith(second)), await start(5)]
  const found = await survey(stranger)
  expect(found.newest).toMatchObject({ epoch: 2, version: 8 })
  expect([...found.silent.keys()]).toEqual([ids[3]])
  expect(() => draft(found)).toThrow(/2 of the 3 voters .* is not lost/)
})

test('bases a recovery on the stored state of the only surviving voter', async () => {
  const newest = { ...second, version: 12, generation: 5 }
  const [, stranger] = [await start(1, diskWith(newest, second)), await start(5)]
  const found = await survey(stranger)
  expect([...found.silent].map(([node, reason]) => [node, reason.length > 0])).toEqual([
    [ids[2], true],
    [ids[3], true],
  ])
  expect(draft(found)).toMatchObject({ version: 13, generation: 105, lost: [ids[2], ids[3]] })
})

test('asks the incoming voters for the ledger state if the outgoing voters are gone after a voter change', async () => {
  const [one] = [await start(1), await start(2, diskWith(second)), await start(3, diskWith(second))]
  const found = await one.quorum.survey(closed, soon())
  expect(found.newest.epoch).toBe(2)
  expect(() => draft(found)).toThrow(/is not lost/)
})

test('a ledger recovery during a voter change counts unreachable incoming voters as lost', async () => {
  const one = await start(1)
  const found = await one.quorum.survey(closed, soon())
  expect([...found.silent.keys()].sort()).toEqual([FOUNDER, ids[2], ids[3]].sort())
  expect(draft(found).lost.toSorted()).toEqual([FOUNDER, ids[2], ids[3]].sort())
})

test('refuses to recover a group with known rollout plans if no reachable host has a copy of its ledger', async () => {
  const stranger = await start(5)
  const found = await survey(stranger)
  expect(draft(found)).toMatchObject({ generation: 100, lost: [FOUNDER] })
  const plans = createPlans()
  plans.add(plan({ group: 'web' }))
  expect(() => draft(found, plans)).toThrow(/no reachable host has a copy of its ledger/)
})

test('refuses to draft a recovery if this host has missed an earlier recovery', async () => {
  const recovery = draftRecovery(second, {
    voters: [ids[1]!],
    lost: [ids[2]!, ids[3]!],
    members: [],
    planned: 3,
    now: now(),
    chance: 1,
  })
  const [one, stranger] = [await start(1, diskWith(second)), await start(5)]
  one.view.acceptRecovery(recovery)
  await expect(survey(stranger)).rejects.toThrow(
    /the ledger .* has already been recovered.*wait until the signed recovery reaches this host/,
  )
  // The same error occurs when the host queries the voter directly, without first asking its neighbours.
  await expect(stranger.quorum.survey(second, soon())).rejects.toThrow(/has already been recovered/)
  stranger.view.acceptRecovery(recovery)
  expect((await survey(stranger)).newest.epoch).toBe(recovery.epoch)
})

test('rejects a recovery that leaves no room in the ledger for a permit', () => {
  const overflow = { denied: new Uint8Array(62 * 1024), fenced: new Uint8Array() }
  const silent = new Map(second.voters.slice(1).map(node => [node, 'gone'] as const))
  const found = { newest: second, silent, abstaining: new Set(), hasLostState: false }
  expect(draft(found).lost).toEqual([...silent.keys()])
  expect(() => draft({ ...found, newest: { ...second, overflow } })).toThrow(
    /would be too large, because it must hold a permit/,
  )
})
