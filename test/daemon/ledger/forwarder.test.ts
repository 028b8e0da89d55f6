import { afterEach, beforeEach, expect, test } from 'vitest'
import { createForwarder, type Forwarder } from '../../../daemon/ledger/forwarder.ts'
import type { Network } from '../../../daemon/network/index.ts'
import { encode, generateKeyPair, type Millis, type NodeId, nodeIdOf } from '../../../protocol/index.ts'
import { genesis, type LedgerAction, type ProposerOutcome } from '../../../rollout/index.ts'
import { createMemoryHub, type MemoryHub } from '../../support/memory-network.ts'
import { admissionOf, soon } from '../network/support.ts'

const keys = Array.from({ length: 4 }, generateKeyPair)
const ids = keys.map(({ publicKey }) => nodeIdOf(publicKey))
const VOTERS = ids.slice(0, 3)
const value = genesis('web', VOTERS)
const grant: LedgerAction = { type: 'grant', node: ids[3]!, zone: 'z', unavailable: [], now: 1 as Millis }
const soaked: LedgerAction = { type: 'soaked', now: 1 as Millis }

interface Peer {
  readonly delegate: Forwarder
  readonly network: Network
  /** What it proposed, for itself or for others. */
  readonly proposed: LedgerAction[]
  /** How often it was asked whether it may propose for others. */
  served: () => number
  /** What becomes of what it proposes. */
  outcome: () => Promise<ProposerOutcome>
}
let hub: MemoryHub
let peers: Peer[]
let clock: number
let gone: Set<NodeId>

beforeEach(async () => {
  hub = createMemoryHub()
  clock = 1_000_000
  gone = new Set()
  peers = []
  for (const key of keys) peers.push(await start(key))
})
afterEach(() => Promise.all(peers.map(({ network }) => network.stop())))

async function start(key: (typeof keys)[number]): Promise<Peer> {
  const network = hub.createNetwork({ key, admission: admissionOf(key, 'fleet') })
  let served = 0
  const peer: Peer = {
    served: () => served,
    network,
    proposed: [],
    outcome: async () => ({ type: 'committed', value }),
    delegate: createForwarder({
      network,
      isAlive: node => !gone.has(node),
      hasFeature: () => true,
      addresses: node => peers.find(({ network }) => network.self === node)?.network.addresses() ?? [],
      async votesFor(group) {
        served += 1
        return group === 'web' && VOTERS.includes(network.self)
      },
      propose(_group, action) {
        peer.proposed.push(action)
        return peer.outcome()
      },
      planOf: () => undefined,
      now: () => clock as Millis,
    }),
  }
  await network.start({
    linkUp: () => undefined,
    linkDown: () => undefined,
    frame: () => undefined,
    heard: () => undefined,
    discovered: () => undefined,
    gossip: () => 'ignore',
  })
  return peer
}

const propose = (at: number, action: LedgerAction = soaked) => peers[at]!.delegate.propose(value, action, soon())
const counts = (): number[] => peers.map(({ proposed }) => proposed.length)

test('what many want at once is proposed by the first voter, one after the other', async () => {
  let running = 0
  let most = 0
  peers[0]!.outcome = async () => {
    most = Math.max(most, ++running)
    await new Promise(setImmediate)
    running -= 1
    return { type: 'committed', value }
  }
  const outcomes = await Promise.all([1, 2, 3, 3, 3].map(at => propose(at)))
  expect(outcomes.map(outcome => outcome?.type)).toEqual(new Array(5).fill('committed'))
  expect(counts()).toEqual([5, 0, 0, 0])
  expect(most).toBe(1)
})

test('who asks for a permit in vain learns so without a quorum', async () => {
  let letGo = (): void => undefined
  const held = new Promise<void>(resolve => {
    letGo = resolve
  })
  peers[0]!.outcome = async () => {
    await held
    return { type: 'committed', value }
  }
  const all = [propose(1), propose(2, grant), propose(3, grant), propose(3)]
  await expect.poll(() => peers[0]!.served()).toBe(4)
  letGo()
  // No plan has begun, so that nothing is granted.
  expect((await Promise.all(all)).map(outcome => outcome?.type)).toEqual([
    'committed',
    'refused',
    'refused',
    'committed',
  ])
  expect(peers[0]!.proposed.map(({ type }) => type)).toEqual(['soaked', 'soaked'])
  // What was seen too long ago does not count.
  clock += 3_000
  expect((await propose(3, grant))?.type).toBe('committed')
})

test('the first voter that is here proposes for itself', async () => {
  expect(await propose(0)).toBeUndefined()
  gone.add(ids[0]!)
  expect(await propose(1)).toBeUndefined()
  expect(counts()).toEqual([0, 0, 0, 0])
})

test('a voter that reaches no majority, or is not to be had, is passed over for a minute', async () => {
  peers[0]!.outcome = async () => ({ type: 'no-quorum', reason: 'alone' })
  await peers[1]!.network.stop()
  expect((await propose(3))?.type).toBe('committed')
  expect((await propose(3))?.type).toBe('committed')
  expect(counts()).toEqual([1, 0, 2, 0])
  clock += 61_000
  expect((await propose(3))?.type).toBe('committed')
  expect(counts()).toEqual([2, 0, 3, 0])
})

test('one that stands still is passed over as soon as the members notice', async () => {
  peers[0]!.outcome = () => new Promise(() => undefined)
  const outcome = propose(3)
  await expect.poll(counts).toEqual([1, 0, 0, 0])
  gone.add(ids[0]!)
  expect((await outcome)?.type).toBe('committed')
  expect(counts()).toEqual([1, 1, 0, 0])
})

test('where no voter does it a host proposes by itself', async () => {
  for (const voter of VOTERS) gone.add(voter)
  expect(await propose(3)).toBeUndefined()
})

test('what waits too long comes to nothing, and nobody else is asked meanwhile', async () => {
  peers[0]!.outcome = async () => {
    await expect.poll(() => peers[0]!.served()).toBe(2)
    clock += 9_000
    return { type: 'committed', value }
  }
  const outcomes = await Promise.all([propose(1), propose(2)])
  expect(outcomes.map(outcome => outcome?.type).toSorted()).toEqual(['committed', 'no-quorum'])
  expect(counts()).toEqual([1, 0, 0, 0])
})

test('permits for a whole host, and what is given back, are proposed by the host itself', async () => {
  expect(await propose(3, { ...grant, drain: true } as LedgerAction)).toBeUndefined()
  expect(await propose(3, { ...grant, reboot: 'zincati' } as LedgerAction)).toBeUndefined()
  const release = { type: 'release', node: ids[3]!, token: 1, outcome: 'ok', reason: '', now: 1 as Millis } as const
  expect(await propose(3, release)).toBeUndefined()
})

test('orders of operators are proposed by whoever they were given to, and by no other', async () => {
  const pause: LedgerAction = { type: 'pause', reason: '', now: 1 as Millis }
  expect(await propose(3, pause)).toBeUndefined()
  const handed = peers[3]!.network.request(ids[0]!, 'ledger-propose', encode({ group: 'web', action: pause }), {
    signal: soon(),
    addresses: peers[0]!.network.addresses(),
  })
  await expect(handed).rejects.toThrow(/invalid ledger message/)
  expect(counts()).toEqual([0, 0, 0, 0])
})

test('a daemon proposes for no group that it has no vote in', async () => {
  expect(await peers[3]!.delegate.propose(genesis('db', VOTERS), grant, soon())).toBeUndefined()
  expect(counts()).toEqual([0, 0, 0, 0])
})
