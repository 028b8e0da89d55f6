import { afterEach, beforeEach, expect, test } from 'vitest'
import { createForwarder, type Forward } from '../../../../daemon/ledger/client/forwarder.ts'
import { createProposalServer } from '../../../../daemon/ledger/client/proposal-server.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import { generateKeyPair, type Millis, type NodeId, nodeIdOf } from '../../../../protocol/index.ts'
import {
  decodeProposal,
  encodeOutcome,
  genesis,
  type LedgerAction,
  type ProposerOutcome,
} from '../../../../rollout/index.ts'
import { ledgerWith } from '../../../rollout/ledger/formats.ts'
import { createMemoryHub, type MemoryHub } from '../../../support/memory-network.ts'
import { admissionOf, soon } from '../../network/support.ts'

const keys = Array.from({ length: 4 }, generateKeyPair)
const ids = keys.map(({ publicKey }) => nodeIdOf(publicKey))
const VOTERS = ids.slice(0, 3)
const value = genesis('web', VOTERS)
const grant: LedgerAction = { type: 'grant', node: ids[3]!, zone: 'z', unavailable: [], now: 1 as Millis }
const report: LedgerAction = { type: 'unwell', node: ids[3]!, generation: 1, reason: '', now: 1 as Millis }

interface Peer {
  readonly forward: Forward
  readonly network: Network
  /** The actions that this peer proposed, for itself or on behalf of other peers. */
  readonly proposed: LedgerAction[]
  /** Returns the number of forwarded proposals that this peer has received. */
  served: () => number
  /** Produces the outcome of each proposal that this peer runs. Tests override it. */
  outcome: () => Promise<ProposerOutcome>
}
let hub: MemoryHub
let peers: Peer[]
let clock: number
let cached: typeof value | undefined
let gone: Set<NodeId>
let oldReleases: Set<NodeId>

beforeEach(async () => {
  hub = createMemoryHub()
  clock = 1_000_000
  cached = undefined
  gone = new Set()
  oldReleases = new Set()
  peers = []
  for (const key of keys) peers.push(await start(key))
})
afterEach(() => Promise.all(peers.map(({ network }) => network.stop())))

async function start(key: (typeof keys)[number]): Promise<Peer> {
  const network = hub.createNetwork({ key, admission: admissionOf(key, 'fleet') })
  const members = {
    isAlive: (node: NodeId) => !gone.has(node),
    isDown: (node: NodeId) => gone.has(node),
    isOldRelease: (node: NodeId) => oldReleases.has(node),
    addresses: (node: NodeId) => peers.find(({ network }) => network.self === node)?.network.addresses() ?? [],
  }
  const context = { network, members, plans: { get: () => undefined }, now: () => clock } as never
  let served = 0
  const peer: Peer = {
    served: () => served,
    network,
    proposed: [],
    outcome: async () => ({ type: 'committed', value }),
    forward: createForwarder(context, {
      known: () => cached,
      baseOf: () => undefined,
      mayWrite: voters => voters.includes(network.self),
    }),
  }
  const proposeFor = createProposalServer(context, {
    async votersOf(group) {
      served += 1
      return group === 'web' ? VOTERS : []
    },
    checkAsker: async () => undefined,
    run({ action }) {
      peer.proposed.push(action!)
      return peer.outcome()
    },
    cached: () => cached,
  })
  network.serve('ledger-propose', async (from, body, signal) =>
    encodeOutcome(await proposeFor(from, decodeProposal(body, undefined as never), signal)),
  )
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

const propose = (at: number, action: LedgerAction = report) =>
  peers[at]!.forward(value, action, soon()).then(({ outcome }) => outcome)
const counts = (): number[] => peers.map(({ proposed }) => proposed.length)

test('concurrent proposals are all forwarded to the first listed voter, which runs them one at a time', async () => {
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

test('a voter uses its recently cached ledger value to refuse a permit without asking other voters', async () => {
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
  // No rollout has started, so no permit is granted.
  expect((await Promise.all(all)).map(outcome => outcome?.type)).toEqual([
    'committed',
    'refused',
    'refused',
    'committed',
  ])
  expect(peers[0]!.proposed.map(({ type }) => type)).toEqual(['unwell', 'unwell'])
  // After 3 s the cached value is too old to justify a refusal, so the request goes to a quorum round.
  clock += 3_000
  expect((await propose(3, grant))?.type).toBe('committed')
})

test('a voter stops refusing permits from its cache once it knows of a newer ledger value', async () => {
  await propose(1)
  expect((await propose(3, grant))?.type).toBe('refused')
  cached = { ...value, version: value.version + 1 }
  expect((await propose(3, grant))?.type).toBe('committed')
})

test.each([{ drain: true }, { reboot: 'holder' }] as const)(
  'never uses the cached ledger value to refuse a permit request with %o',
  async purpose => {
    await propose(1)
    const unavailable = [{ node: ids[1]!, zone: 'z' }]
    await propose(3, { ...grant, ...purpose, unavailable })
    expect(peers[0]!.proposed.map(({ type }) => type)).toEqual(['unwell', 'grant'])
  },
)

test('the first live voter does not forward its own proposals', async () => {
  expect(await propose(0)).toBeUndefined()
  gone.add(ids[0]!)
  expect(await propose(1)).toBeUndefined()
  expect(counts()).toEqual([0, 0, 0, 0])
})

test('does not forward proposals to a voter for a minute after it was unreachable or had no quorum', async () => {
  peers[0]!.outcome = async () => ({ type: 'no-quorum', reason: 'alone' })
  await peers[1]!.network.stop()
  expect((await propose(3))?.type).toBe('committed')
  expect((await propose(3))?.type).toBe('committed')
  expect(counts()).toEqual([1, 0, 2, 0])
  clock += 61_000
  expect((await propose(3))?.type).toBe('committed')
  expect(counts()).toEqual([2, 0, 3, 0])
})

test('fails over from a hung voter as soon as it is marked down', async () => {
  peers[0]!.outcome = () => new Promise(() => undefined)
  const outcome = propose(3)
  await expect.poll(counts).toEqual([1, 0, 0, 0])
  gone.add(ids[0]!)
  expect((await outcome)?.type).toBe('committed')
  expect(counts()).toEqual([1, 1, 0, 0])
})

test('does not forward to voters that are down', async () => {
  for (const voter of VOTERS) gone.add(voter)
  expect(await propose(3)).toBeUndefined()
})

test('fails a proposal that is queued too long, without trying another voter', async () => {
  peers[0]!.outcome = async () => {
    await expect.poll(() => peers[0]!.served()).toBe(2)
    clock += 9_000
    return { type: 'committed', value }
  }
  const outcomes = await Promise.all([propose(1), propose(2)])
  expect(outcomes.map(outcome => outcome?.type).toSorted()).toEqual(['committed', 'no-quorum'])
  expect(counts()).toEqual([1, 0, 0, 0])
})

test('forwards an action to a voter on fleetd 0.1 only if fleetd 0.1 supports that action', async () => {
  oldReleases.add(ids[0]!)
  const release = { type: 'release', node: ids[3]!, token: 1, outcome: 'ok', reason: '', now: 1 as Millis } as const
  for (const action of [report, release, { type: 'pause', reason: '', now: 1 as Millis } as const])
    await propose(3, action)
  expect(counts()).toEqual([1, 2, 0, 0])
})

test('a voter asks another voter to release its permit only if the ledger format supports batching', async () => {
  const release = { type: 'release', node: ids[1]!, token: 1, outcome: 'ok', reason: '', now: 1 as Millis } as const
  expect(await propose(1, release)).toBeUndefined()
  cached = ledgerWith({}, 'per-app')
  await propose(1, release)
  expect(counts()).toEqual([1, 0, 0, 0])
})

test('a voter stops waiting for a hung voter in time to release its own permit directly', async () => {
  const release = { type: 'release', node: ids[2]!, token: 1, outcome: 'ok', reason: '', now: 1 as Millis } as const
  cached = ledgerWith({}, 'per-app')
  peers[0]!.outcome = () => new Promise(() => undefined)
  const leave = AbortSignal.timeout(4_000)
  expect((await peers[2]!.forward(value, release, leave)).outcome).toBeUndefined()
  expect(leave.aborted).toBe(false)
})

test('a non-voter still forwards its next proposal after every voter has reported no quorum', async () => {
  for (const peer of peers) peer.outcome = async () => ({ type: 'no-quorum', reason: 'alone' })
  expect(await peers[3]!.forward(value, report, soon())).toEqual({ error: 'alone' })
  peers[1]!.outcome = async () => ({ type: 'committed', value })
  expect((await propose(3))?.type).toBe('committed')
})

test('rejects a forwarded proposal for a group in which the node is not a voter', async () => {
  expect((await peers[3]!.forward(genesis('db', VOTERS), grant, soon())).error).toMatch(/not a voter of group db/)
  expect(counts()).toEqual([0, 0, 0, 0])
})
