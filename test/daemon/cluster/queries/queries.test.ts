import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { IncomingQuery } from '../../../../daemon/cluster/event-bus.ts'
import {
  createQueries,
  type OutgoingQuery,
  type Queries,
  type QueryAnswer,
} from '../../../../daemon/cluster/queries/index.ts'
import { BATCHES, encodeBatch } from '../../../../daemon/cluster/queries/wire.ts'
import { dispatchEvents, encodeEvents } from '../../../../daemon/network/gossip/events-topic.ts'
import type { GossipVerdict, Network } from '../../../../daemon/network/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import {
  ANSWER,
  type Digest,
  generateKeyPair,
  type KeyPair,
  LIMITS,
  millis,
  type NodeId,
  QUERY,
  type Query,
  REVOCATION,
  seededRandom,
  sign,
  withRevocation,
} from '../../../../protocol/index.ts'
import { fleet, type TestFleet } from '../../../protocol/fleet.ts'
import { memberView } from '../../../support/members.ts'
import { createMemoryHub, type MemoryHub } from '../../../support/memory-network.ts'
import { eventually } from '../../../support/wait.ts'
import { admissionOf, quiet, soon } from '../../network/support.ts'

// Tests queries with real adapters and signatures over an in-memory network of three nodes in a line: a - b - c.

interface Peer {
  readonly name: string
  readonly key: KeyPair
  readonly network: Network
  readonly queries: Queries
  readonly incoming: IncomingQuery[]
  readonly verdicts: GossipVerdict[]
  hear(message: Uint8Array): GossipVerdict
}

const now = () => millis(Date.now())
let hub: MemoryHub
let of: TestFleet
let peers: Peer[]
let listed: MemberSnapshot[]
let isMetered: boolean
const fetchMember = vi.fn()

const view = (network: Network, name: string): MemberSnapshot =>
  memberView(name, { id: network.self, addresses: network.addresses(), zone: `z-${name}`, group: 'g', tags: { name } })

async function peer(name: string): Promise<Peer> {
  const key = generateKeyPair()
  const network = hub.createNetwork({ key, admission: admissionOf(key, 'fleet') })
  const incoming: IncomingQuery[] = []
  const verdicts: GossipVerdict[] = []
  const queries = createQueries({
    network,
    trust: { demand: () => of.authority, sign: (kind, body) => sign(kind, of.id, now(), body, [key]) },
    epoch: 1,
    members: () => ({
      members: () => listed,
      find: (node: NodeId) => listed.find(({ id }) => id === node),
      knows: (node: NodeId) => listed.some(({ id }) => id === node),
      fetch: fetchMember,
      record: () => ({
        ...view(network, name),
        metered: isMetered,
        addresses: [],
        features: [],
        replaces: undefined,
        certificate: new Uint8Array(),
      }),
    }),
    onQuery: query => void incoming.push(query),
    now,
    random: seededRandom(1),
    log: quiet,
  })
  const hear = (message: Uint8Array, from = peers[0]!.network.self): GossipVerdict =>
    dispatchEvents(message, { ...queries.gossip, query: statement => queries.gossip.query(statement, from) })
  await network.start({
    linkUp: () => undefined,
    linkDown: () => undefined,
    frame: () => undefined,
    heard: () => undefined,
    discovered: () => undefined,
    gossip(_topic, message, from) {
      const verdict = hear(message, from)
      verdicts.push(verdict)
      return verdict
    },
  })
  listed.push(view(network, name))
  return { name, key, network, queries, incoming, verdicts, hear }
}

beforeEach(async () => {
  hub = createMemoryHub()
  of = fleet()
  listed = []
  isMetered = false
  peers = [await peer('a'), await peer('b'), await peer('c')]
  const [a, b, c] = peers as [Peer, Peer, Peer]
  await a.network.connect(b.network.self, b.network.addresses(), soon())
  await b.network.connect(c.network.self, c.network.addresses(), soon())
})
afterEach(async () => {
  for (const { queries, network } of peers) {
    queries.stop()
    await network.stop()
  }
})

const outgoing = (change: Partial<OutgoingQuery> = {}): OutgoingQuery => ({
  name: 'q',
  payload: new Uint8Array(),
  nodes: [],
  tags: {},
  groups: [],
  zones: [],
  ack: true,
  timeoutMs: 60_000,
  ...change,
})
/** Starts a query that the test can stop. */
function asked(by: Peer, change: Partial<OutgoingQuery> = {}) {
  const answers: QueryAnswer[] = []
  const stop = new AbortController()
  const ended = by.queries.ask(outgoing(change), answer => void answers.push(answer), stop.signal)
  ended.catch(() => undefined)
  const seen = (): string[] => answers.map(({ type, name }) => `${type} ${name}`).sort()
  return { answers, seen, ended, stop: () => stop.abort() }
}
const signedQuery = (key: KeyPair, node: NodeId, change: Partial<Query> = {}, clock = now()): Uint8Array =>
  encodeEvents(
    'query',
    sign(
      QUERY,
      of.id,
      clock,
      { ...outgoing(), nodes: [], node, epoch: 1, seq: 1, ltime: 1, timeoutMs: 5_000, ...change } as Query,
      [key],
    ).bytes,
  )

test('a metered host fetches the record of an unknown asker, and then takes its query', async () => {
  const [a, b] = peers as [Peer, Peer]
  const [asker] = listed.splice(0, 1)
  isMetered = true
  expect(b.hear(signedQuery(a.key, a.network.self))).toBe('ignore')
  expect([fetchMember.mock.calls, b.incoming]).toEqual([[[a.network.self, a.network.self]], []])
  listed.push(asker)
  await expect.poll(() => b.incoming, { timeout: 10_000 }).toHaveLength(1)
})

test('collects acks and responses, and rejects a second response from the same node', async () => {
  const [a, b, c] = peers as [Peer, Peer, Peer]
  const query = asked(a, { payload: Buffer.from('hello') })
  await eventually('it to be everywhere', () => [a, b, c].every(({ incoming }) => incoming.length === 1), {
    everyMs: 1,
  })
  const [at] = c.incoming
  expect(at).toMatchObject({ name: 'q', asker: a.network.self, ltime: 1 })
  expect(Buffer.from(at!.payload).toString()).toBe('hello')
  await at!.respond(Buffer.from('world'))
  await expect(at!.respond(Buffer.from('again'))).rejects.toMatchObject({ code: 'conflict' })
  await expect(b.incoming[0]!.respond(new Uint8Array(LIMITS.queryResponse + 1))).rejects.toMatchObject({
    code: 'too-large',
  })
  await eventually('the answers', () => query.answers.length === 4, { everyMs: 1, seen: query.seen })
  expect(query.seen()).toEqual(['ack a', 'ack b', 'ack c', 'response c'])
  expect(query.answers.find(({ type }) => type === 'response')!.payload).toEqual(Uint8Array.from(Buffer.from('world')))
  query.stop()
})

test("nodes that do not match a query's filters forward it without handling it", async () => {
  const [a, b, c] = peers as [Peer, Peer, Peer]
  const byTag = asked(a, { tags: { name: '[cd]' } })
  await eventually('c to be asked', () => c.incoming.length === 1, { everyMs: 1 })
  const byName = asked(a, { nodes: ['c'], ack: false })
  await eventually('c to be asked', () => c.incoming.length === 2, { everyMs: 1 })
  const byZone = asked(a, { zones: ['z-c'], groups: ['g'] })
  await eventually('c to be asked', () => c.incoming.length === 3, { everyMs: 1 })
  await eventually('its acks', () => byTag.answers.length + byZone.answers.length === 2, { everyMs: 1 })
  expect([...byTag.seen(), ...byName.seen(), ...byZone.seen()]).toEqual(['ack c', 'ack c'])
  expect(a.incoming.length + b.incoming.length).toBe(0)
  for (const each of [byTag, byName, byZone]) each.stop()
})

test('returns ack and response counts at the timeout and rejects late responses', async () => {
  const [a] = peers as [Peer]
  const { ended } = asked(a, { timeoutMs: 300 })
  expect(await ended).toMatchObject({ acks: 3, responses: 0 })
  const [late] = a.incoming
  await eventually('its deadline to have passed', () => now() > late!.deadline, { everyMs: 1 })
  await expect(late!.respond(new Uint8Array())).rejects.toMatchObject({ code: 'timeout' })
})

test('an internal query bypasses handlers and ends once all members have acked', async () => {
  const [a, b, c] = peers as [Peer, Peer, Peer]
  // The query must end at the last ack, long before its ten-minute timeout.
  expect(await asked(a, { name: '_ping', timeoutMs: 600_000 }).ended).toEqual({ acks: 3, responses: 0 })
  expect([a, b, c].flatMap(({ incoming }) => incoming)).toEqual([])
})

test("relays a response through another member when the query's sender cannot be reached directly", async () => {
  const [a, b, c] = peers as [Peer, Peer, Peer]
  hub.partition(a.network.self, c.network.self)
  const query = asked(a)
  await eventually('c to be asked', () => c.incoming.length === 1, { everyMs: 1 })
  await c.incoming[0]!.respond(Buffer.from('from afar'))
  await eventually('its answers', () => query.answers.length === 4, { everyMs: 1, seen: query.seen })
  expect(query.seen()).toEqual(['ack a', 'ack b', 'ack c', 'response c'])
  expect(b.verdicts).toContain('accept')
  query.stop()
})

describe('queries in a large fleet', () => {
  const SIZE = 300
  // Connect the remaining nodes in a tree below node `c`, so that they all reach `a` through `c` and `b`.
  beforeEach(async () => {
    while (peers.length < SIZE) {
      const { network } = peers[2 + Math.floor((peers.length - 3) / 4)]!
      peers.push(await peer(`n${peers.length}`))
      await peers.at(-1)!.network.connect(network.self, network.addresses(), soon())
    }
  })

  test("all acks are relayed to the query's sender through its direct neighbour", async () => {
    const [a] = peers as [Peer]
    const requests = peers.map(({ network }) => vi.spyOn(network, 'request'))
    expect(await asked(a, { name: '_ping' }).ended).toEqual({ acks: SIZE, responses: 0 })
    const callers = peers.filter((_, index) => requests[index]!.mock.calls.some(([to]) => to === a.network.self))
    expect(callers.map(({ name }) => name)).toEqual(['b'])
  })

  test('delivers valid responses even if a relaying node stops or a batch contains a forged response', async () => {
    const [a, b, c, near] = peers as [Peer, Peer, Peer, Peer]
    const far = peers.at(-1)!
    const query = asked(a, { ack: false })
    const { id, respond } = await eventually('the last to be asked', () => far.incoming[0], { everyMs: 1 })
    await b.network.stop()
    const answers = [c, near].map(
      ({ network }) =>
        sign(
          ANSWER,
          of.id,
          now(),
          { node: network.self, query: id as Digest, type: 'response', payload: new Uint8Array() },
          [near.key],
        ).bytes,
    )
    await near.network.request(c.network.self, BATCHES, encodeBatch({ query: id as Digest, answers }), {
      signal: soon(),
    })
    await respond(Buffer.from('from afar'))
    await eventually('both', () => query.answers.length >= 2, { everyMs: 1, seen: query.seen })
    expect(query.seen()).toEqual([`response ${far.name}`, `response ${near.name}`])
    query.stop()
  })
})

test('drops messages that are forged, expired, duplicated, malformed or signed by a revoked node', async () => {
  const [a, b] = peers as [Peer, Peer]
  const stranger = generateKeyPair()
  // The query claims to come from node `a` but is signed with another key. Node `b` must return `reject`, which
  // penalizes the sending peer.
  expect(b.hear(signedQuery(stranger, a.network.self))).toBe('reject')
  expect(b.hear(signedQuery(a.key, a.network.self, {}, millis(now() - LIMITS.clockSkew - 60_000)))).toBe('ignore')
  // A query dated in the future is ignored without a penalty, because b's own clock may be behind.
  expect(b.hear(signedQuery(a.key, a.network.self, {}, millis(now() + LIMITS.clockSkew + 60_000)))).toBe('ignore')
  expect(b.hear(encodeEvents('query', Uint8Array.of(1, 2, 3)))).toBe('reject')
  expect(b.hear(Uint8Array.of(1, 2, 3))).toBe('reject')
  const good = signedQuery(a.key, a.network.self, { seq: 7 })
  expect(b.hear(good)).toBe('accept')
  expect(b.hear(good)).toBe('ignore')
  await eventually('it to be told once', () => b.incoming.length === 1, { everyMs: 1 })

  // A response to an unknown query is ignored, but a forged one is rejected.
  const answer = (key: KeyPair, node: NodeId): Uint8Array =>
    encodeEvents(
      'answer',
      sign(ANSWER, of.id, now(), { node, query: '0'.repeat(64) as Digest, type: 'ack', payload: new Uint8Array() }, [
        key,
      ]).bytes,
    )
  expect(a.hear(answer(b.key, b.network.self))).toBe('ignore')
  expect(a.hear(answer(stranger, b.network.self))).toBe('reject')
  const revocation = sign(REVOCATION, of.id, now(), { node: a.network.self, reason: 'x' }, [of.operator])
  of = { ...of, authority: withRevocation(of.authority, revocation.bytes) }
  // A revoked node's query is ignored without a penalty, because the forwarder may not know of the revocation yet.
  expect(b.hear(signedQuery(a.key, a.network.self, { seq: 8 }))).toBe('ignore')
})

test('refuses to send a query with an invalid tag pattern, and keeps working after receiving one', async () => {
  const [a, b] = peers as [Peer, Peer]
  const refused = (pattern: string) =>
    expect(asked(a, { tags: { name: pattern } }).ended).rejects.toMatchObject({ code: 'bad-input' })
  await refused('(')
  await refused('(a)\\1')
  await refused('(?=a)')
  await refused('x'.repeat(LIMITS.tagPattern + 1))
  await refused('((a{0,30}){0,30})')
  await expect(asked(a, { nodes: ['nobody'] }).ended).rejects.toMatchObject({ code: 'not-found' })
  await expect(asked(a, { payload: new Uint8Array(LIMITS.queryPayload + 1) }).ended).rejects.toMatchObject({
    code: 'too-large',
  })
  expect(b.hear(signedQuery(a.key, a.network.self, { seq: 50, tags: { name: '(' } }))).toBe('accept')
  expect(b.hear(signedQuery(a.key, a.network.self, { seq: 51, tags: { name: 'b' } }))).toBe('accept')
  await eventually('the good one', () => b.incoming.length === 1, { everyMs: 1 })
})

test('rate-limits a burst of queries with an unavailable error', async () => {
  const [a] = peers as [Peer]
  const all = Array.from({ length: 60 }, () => asked(a, { payload: new Uint8Array(60_000) }))
  const outcomes = await Promise.all(
    all.map(({ ended }) =>
      Promise.race([
        ended.then(
          () => 'ended',
          error => (error as { code: string }).code,
        ),
        new Promise<string>(done => setImmediate(done, 'running')),
      ]),
    ),
  )
  expect(new Set(outcomes)).toEqual(new Set(['running', 'unavailable']))
  for (const each of all) each.stop()
})
