import { expect, test } from 'vitest'
import { createAcceptedOffers } from '../../../../daemon/ledger/reconfiguration/accepted-offers.ts'
import { electorateOf } from '../../../../daemon/ledger/reconfiguration/electorate.ts'
import {
  createVoterOffers,
  type Declined,
  type VoterOffers,
} from '../../../../daemon/ledger/reconfiguration/voter-offers.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import type { MemberSnapshot, Status } from '../../../../membership/index.ts'
import { FEATURES, millis, type NodeId } from '../../../../protocol/index.ts'
import { votersAfterLeave } from '../../../../rollout/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

const [A, B, C, D] = NODES as unknown as [NodeId, NodeId, NodeId, NodeId]
const NOW = 100_000

function electorate(statuses: readonly Status[], { since = 0, startedAt = 0, fenced = [] as NodeId[] } = {}) {
  const all = statuses.map(
    (status, at) =>
      ({ id: NODES[at], status, since, group: 'web', zone: 'z', class: 'server', layers: [] }) as MemberSnapshot,
  )
  const directory = { all: () => all, find: (node: NodeId) => all.find(({ id }) => id === node), isSpare: () => false }
  const times = { startedAt: millis(startedAt), replaceAfterMs: 1, now: () => millis(NOW) }
  return electorateOf({ directory, isRevoked: node => node === D, ...times }, { group: 'web', voters: [A], fenced })
}

test('treats a voter as permanently gone if it left, was written off or was revoked, but not if it failed', () => {
  const { isGone } = electorate(['failed', 'left', 'alive', 'alive'], { fenced: [C] })
  expect([A, B, C, D].map(isGone)).toEqual([false, true, true, true])
})

test("measures a voter's absence from its failure or from this daemon's start, whichever is later", () => {
  expect(electorate(['failed'], { since: 40_000 }).absentMs(A)).toBe(60_000)
  expect(electorate(['failed'], { since: 40_000, startedAt: 90_000 }).absentMs(A)).toBe(10_000)
  expect(electorate([], { startedAt: 90_000 }).absentMs(A)).toBe(10_000)
})

/** Sets up the voter offer service on A, B and C, connected by direct calls. Nodes in `broken` have a full disk. */
function connected(broken: readonly NodeId[] = []) {
  const clock = { now: NOW }
  const handlers = new Map<NodeId, Parameters<Network['serve']>[1]>()
  const dataDir = { readFile: async () => undefined, async writeDurably() {} }
  const accepted = new Map([A, B, C].map(node => [node, createAcceptedOffers(dataDir)]))
  const probe = (node: NodeId) => (broken.includes(node) ? Promise.reject(new Error('disk full')) : Promise.resolve())
  function offersOf(self: NodeId): VoterOffers {
    const network: Pick<Network, 'self' | 'serve' | 'request'> = {
      self,
      serve: (_, handler) => void handlers.set(self, handler),
      request: async (to, _, body, { signal }) => handlers.get(to)!(self, body, signal),
    }
    const context = {
      network,
      directory: { find: () => ({ features: FEATURES }) },
      members: { addresses: () => [], isGroup: () => true },
      now: () => millis(clock.now),
    }
    return createVoterOffers(context as never, { of: () => ({ quorum: { probe } }) } as never, accepted.get(self)!)
  }
  const [a, b, c] = [offersOf(A), offersOf(B), offersOf(C)]
  const declined = new Map<NodeId, Declined>()
  const members = { ...electorate(['alive', 'alive', 'alive']), epoch: 4 }
  const heirs = () => a.agree(members, each => votersAfterLeave(each, A), declined, AbortSignal.timeout(5_000))
  return { b, c, accepted, clock, declined, heirs }
}

test('a leaving voter does not pick a replacement that is also leaving or cannot write to disk', async () => {
  const leaving = connected()
  leaving.b.setLeaving(true)
  expect(await leaving.heirs()).toEqual([C])
  const neither = connected([C])
  neither.b.setLeaving(true)
  expect(await neither.heirs()).toBeUndefined()
  expect([B, C].map(node => neither.declined.get(node)?.answered)).toEqual([true, false])
})

test('remembers an accepted offer to become a voter until the ledger moves to a later epoch', async () => {
  const { c, accepted, clock, heirs } = connected()
  c.setLeaving(true)
  await heirs()
  clock.now += 60_000
  const ofB = accepted.get(B)!
  expect([...(await ofB.all())]).toEqual([['web', { epoch: 4, at: NOW }]])
  await ofB.forget((_, epoch) => epoch < 5)
  expect((await ofB.all()).size).toBe(0)
})
