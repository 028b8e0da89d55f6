import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createVoterUpkeep } from '../../../../daemon/ledger/reconfiguration/voter-upkeep.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import { encode, FEATURES, type NodeId } from '../../../../protocol/index.ts'
import { apply, genesis, isRefusal, type LedgerAction, successor } from '../../../../rollout/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'
import { directoryOf } from '../../../support/members.ts'
import { quiet } from '../../network/support.ts'

const [A, B, C] = NODES as unknown as [NodeId, NodeId, NodeId]
const MINUTE_MS = 60_000

const firstVoterRole = { spread() {}, leave() {} } as never
const handovers = { inherited: () => undefined }

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/**
 * Sets up a pending voter change: B and C have agreed to join the sole voter A, but A's proposal to add them is blocked
 * until `resume` is called.
 */
async function delayedChange(features: readonly string[] = FEATURES) {
  const world = { value: genesis('web', [A]), isCutOff: false, isDiskFull: false }
  const members = [A, B, C].map(id => ({ id, group: 'web', zone: 'z', status: 'alive', since: 0, features }))
  const directory = directoryOf(members)
  const handlers = new Map<string, Parameters<Network['serve']>[1]>()
  const files = new Map<string, Uint8Array>()
  let resume = (): void => {}
  const resumed = new Promise<void>(resolve => {
    resume = resolve
  })

  async function propose(_group: string, action: LedgerAction) {
    if (action.type === 'reconfigure') await resumed
    const result = apply(world.value, action, undefined)
    if (isRefusal(result)) return { type: 'refused', refusal: result, value: world.value }
    world.value = successor(result)
    return { type: 'committed', value: world.value }
  }
  async function request(to: NodeId, service: string, body: Uint8Array) {
    if (world.isCutOff) throw new Error('unreachable')
    return handlers.get(to + service)!(C, body, new AbortController().signal)
  }
  function boot(self: NodeId) {
    const network = { self, request, serve: (name: string, handler: never) => handlers.set(self + name, handler) }
    const dataDir = {
      readFile: async (name: string) => files.get(self + name),
      async writeDurably(name: string, bytes: Uint8Array) {
        if (world.isDiskFull) throw new Error('disk full')
        files.set(self + name, bytes)
      },
    }
    const ledger = { view: { lastVoters: () => world.value }, quorum: { async probe() {}, async install() {} } }
    const groups = {
      of: () => ledger,
      used: () => [],
      propose,
      follow() {},
      known: () => world.value,
      read: async () => world.value,
    }
    const members = { addresses: () => [], isGroup: () => true, isAlive: () => true }
    const node = { network, dataDir, directory, trust: { authority() {} }, now: Date.now, log: quiet }
    const upkeep = createVoterUpkeep(
      { ...node, members, handovers } as never,
      groups as never,
      firstVoterRole,
      MINUTE_MS,
    )
    upkeep.start()
    return upkeep
  }
  const daemons = new Map([A, B, C].map(id => [id, boot(id)]))
  function restart(id: NodeId): void {
    daemons.get(id)!.stop()
    daemons.set(id, boot(id))
  }
  async function leave(id: NodeId) {
    const began = Date.now()
    const left = daemons
      .get(id)!
      .leave()
      .then(kept => {
        directory.find(id)!.status = 'left'
        return { kept, tookMs: Date.now() - began }
      })
    await vi.advanceTimersByTimeAsync(MINUTE_MS)
    return left
  }
  // Advance to A's first periodic check of the voter set, in which A asks B and C to become voters.
  await vi.advanceTimersToNextTimerAsync()
  return { world, resume, restart, leave, request }
}

test.each([
  ['at once', 0, false],
  ['much later', 10 * MINUTE_MS, false],
  ['after a restart', 0, true],
])('a delayed proposal to add voters has no effect if the candidates leave %s', async (_, waitMs, restarts) => {
  const { world, resume, restart, leave } = await delayedChange()
  await vi.advanceTimersByTimeAsync(waitMs)
  if (restarts) for (const id of [B, C]) restart(id)
  for (const id of [B, C]) expect((await leave(id)).kept).toEqual([])
  resume()
  await vi.advanceTimersByTimeAsync(0)
  expect(world.value).toMatchObject({ voters: [A], epoch: 2 })
})

test('a member that becomes a voter while it is leaving passes that role to another member', async () => {
  const { world, resume, leave } = await delayedChange()
  setTimeout(resume, 1_000)
  expect((await leave(B)).kept).toEqual([])
  expect(world.value).toMatchObject({ voters: [A], epoch: 3 })
})

test('a member that agreed to be a voter and leaves while offline warns that it may still become one', async () => {
  const { world, leave } = await delayedChange()
  world.isCutOff = true
  expect((await leave(B)).kept).toEqual([{ group: 'web', reason: expect.stringContaining('may still become a voter') }])
})

test('a member rejects an offer to become a voter if it cannot persist the offer', async () => {
  const { world, request } = await delayedChange()
  world.isDiskFull = true
  for (const _attempt of [1, 2])
    await expect(request(B, 'voter-offer', encode(['web', 2]))).rejects.toThrow('disk full')
})

test('an offer to become a voter in a nonexistent ledger epoch does not stop a member from leaving', async () => {
  const { world, leave, request } = await delayedChange()
  await request(B, 'voter-offer', encode(['web', 999]))
  expect((await leave(B)).kept).toEqual([])
  expect(world.value.epoch).toBe(2)
})

test('a flood of withdrawals by would-be voters starts a new ledger epoch at most every five seconds', async () => {
  const { world, request } = await delayedChange()
  for (let ms = 0; ms < 12_000; ms += 100) {
    await request(A, 'voter-withdraw', encode(['web', world.value.epoch]))
    await vi.advanceTimersByTimeAsync(100)
  }
  expect(world.value).toMatchObject({ voters: [A], epoch: 3 })
})

test('a leaving member waits for a pending voter change to expire if all voters run fleetd 0.2', async () => {
  const { leave } = await delayedChange(['releases'])
  expect(await leave(B)).toEqual({ kept: [], tookMs: 7_000 })
})
