import { expect, test } from 'vitest'
import { idOf, millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import {
  createLedgerClient,
  decodeReply,
  decodeRequest,
  encodeReply,
  encodeRequest,
  encodeValue,
  forbidden,
  gossipDelayMs,
  installedIn,
  KnownEpoch,
  type LedgerAction,
  type LedgerValue,
  lingerMs,
  nextWrite,
  type PlanLookup,
  type VoterRequest,
  vote,
} from '../../../../rollout/index.ts'
import { encodedBytes } from '../../../../rollout/ledger/apps/size.ts'
import { knownPlans, later, NODES, NOW, plan } from '../fixtures.ts'
import { applied, type Format, ledgerWith } from '../formats.ts'

const signal = new AbortController().signal
const VOTERS = NODES.slice(0, 3)
const rollout = plan({ maxUnavailable: 3 })
const started = (format: Format = 'per-app') =>
  applied(ledgerWith({}, format), { type: 'start', plan: rollout, now: NOW })
const grant = (at: number): LedgerAction => ({
  type: 'grant',
  node: NODES[at]!,
  zone: 'z',
  app: 'app',
  unavailable: [],
  now: NOW,
})
const release = (at: number, token: number): LedgerAction => ({
  type: 'release',
  node: NODES[at]!,
  token,
  outcome: 'ok',
  reason: '',
  now: NOW,
})

/**
 * Creates a ledger of three real voters whose requests pass through the wire encoding. `rounds` lists the types of the
 * requests that the first voter received.
 */
function register(first: LedgerValue, { isOld = false, votersNow = NOW, plans = knownPlans } = {}) {
  const states = new Map(VOTERS.map(node => [node, installedIn(first, null)]))
  const rounds: string[] = []
  const link = { onRequest: (_type: string) => {} }
  async function send(self: NodeId, sent: VoterRequest) {
    const request = decodeRequest(encodeRequest(sent), bytes => knownPlans(idOf(bytes))!)
    if (self === VOTERS[0]) rounds.push(request.type)
    link.onRequest(request.type)
    const context = {
      self,
      plan: plans,
      planRejection: () => undefined,
      recovered: () => undefined,
      now: () => votersNow,
    }
    const { state, reply } = vote(
      states.get(self)!,
      (isOld ? { ...request, preparesNext: undefined } : request) as never,
      context as never,
    )
    states.set(self, state!)
    return decodeReply(encodeReply(reply))
  }
  const clientAt = (at: number, plan = knownPlans) =>
    createLedgerClient({
      self: VOTERS[at]!,
      epoch: new KnownEpoch(first),
      known: () => first,
      plan,
      send,
      mayWrite: () => true,
      random: seededRandom(at),
      now: () => millis(Date.now()),
    })
  return { rounds, clientAt, link }
}

const holders = (outcome: object) =>
  (outcome as { value: LedgerValue }).value.permits.map(({ node }) => NODES.indexOf(node))

test('a sole proposer skips the prepare phase after its first write', async () => {
  const { rounds, clientAt } = register(started())
  const client = clientAt(0)
  for (const at of [0, 1, 2]) await client.propose(grant(at), signal)
  expect(rounds).toEqual(['read', 'prepare', 'accept', 'accept', 'accept'])
})

test('runs both Paxos phases for every write if the voters are too old to skip the prepare phase', async () => {
  const { rounds, clientAt } = register(started('legacy'), { isOld: true })
  const client = clientAt(0)
  for (const at of [0, 1]) await client.propose(grant(at), signal)
  expect(rounds).toEqual(['read', 'prepare', 'accept', 'read', 'prepare', 'accept'])
})

test("a proposer that skips the prepare phase does not overwrite another proposer's write", async () => {
  const { clientAt } = register(started())
  const [a, b] = [clientAt(0), clientAt(1)]
  await a.propose(grant(0), signal)
  await b.propose(grant(1), signal)
  expect(holders(await a.propose(grant(2), signal))).toEqual([0, 1, 2])
})

test('does not reject an action just because the cached ledger value is stale', async () => {
  const full = applied(started(), grant(0), grant(1))
  const { clientAt } = register(full)
  const [a, b] = [clientAt(0), clientAt(1)]
  await a.propose(grant(2), signal)
  await b.propose(release(0, full.permits[0]!.token), signal)
  expect(await a.propose(grant(3), signal)).toMatchObject({ type: 'committed' })
})

test('batches queued requests into one write, each with its own outcome', async () => {
  const value = started()
  const { rounds, clientAt } = register(value)
  const client = clientAt(0)
  const asked = [grant(0), grant(1), grant(2), null, grant(3), grant(4), release(0, value.nextToken)]
  const outcomes = await Promise.all(asked.map(action => client.propose(action, signal)))
  expect(rounds).toEqual(['read', 'prepare', 'accept', 'accept'])
  expect(outcomes.map(({ type }) => type)).toEqual([...Array(5).fill('committed'), 'refused', 'committed'])
  expect(outcomes[5]).toMatchObject({ refusal: { refused: 'budget' } })
  expect(holders(outcomes[3]!)).toEqual([1, 2, 3])
})

test('an action that the voters reject does not cause the rest of its batch to fail', async () => {
  const value = applied(started(), grant(0), grant(1))
  const client = register(value, { votersNow: later(2 * 86_400_000) }).clientAt(0)
  const [first, second] = value.permits.map(({ token }, at) => release(at, token))
  const outcomes = await Promise.all([first!, grant(2), second!].map(action => client.propose(action, signal)))
  expect(outcomes.map(({ type }) => type)).toEqual(['committed', 'no-quorum', 'committed'])
})

test('cancelling one proposal does not cancel the rest of its batch', async () => {
  const impatient = new AbortController()
  const { clientAt } = register(started())
  const client = clientAt(0)
  const [first, second, third] = [
    client.propose(grant(0), signal),
    client.propose(grant(1), impatient.signal),
    client.propose(grant(2), signal),
  ]
  await first
  setImmediate(() => impatient.abort())
  expect(await third).toMatchObject({ type: 'committed' })
  await second
})

test('omits an action from a retried batch if its caller has cancelled it', async () => {
  const impatient = new AbortController()
  const { clientAt, link } = register(started())
  const client = clientAt(0)
  const [first, second, third] = [
    client.propose(grant(0), signal),
    client.propose(grant(1), impatient.signal),
    client.propose(grant(2), signal),
  ]
  await first
  let lost = 0
  link.onRequest = type => {
    if (type !== 'accept' || ++lost > VOTERS.length) return
    impatient.abort()
    throw new Error('the link is down')
  }
  expect(await second).toMatchObject({ type: 'no-quorum' })
  expect(holders(await third)).toEqual([0, 2])
})

test('a batched read succeeds without a retry even if the proposer lacks a plan that other requests need', async () => {
  const { clientAt, rounds } = register(started())
  const client = clientAt(0, () => undefined)
  const done = new AbortController()
  const [, read] = [null, null, grant(1), grant(2)].map(action => client.propose(action, done.signal))
  expect(await read).toMatchObject({ type: 'committed' })
  expect(rounds.filter(type => type === 'prepare')).toHaveLength(1)
  done.abort()
})

test('batches reports of unhealthy hosts into one write, but gives priority to an operator command', () => {
  const reports = NODES.slice(0, 3).map(node => ({ action: { type: 'unwell', node } as LedgerAction }))
  const pause = { action: { type: 'pause', reason: '', now: NOW } } as const
  expect(nextWrite(reports, started())).toEqual(reports)
  expect(nextWrite([...reports, pause], started())).toEqual([pause])
})

test('commits an operator command in its own write, ahead of queued permit requests', () => {
  const pause = { action: { type: 'pause', reason: '', now: NOW } } as const
  expect(nextWrite([{ action: grant(0) }, pause, { action: grant(1) }], started())).toEqual([pause])
})

test('does not batch writes to a legacy-format ledger', () => {
  expect(nextWrite([{ action: grant(0) }, { action: grant(1) }], started('legacy'))).toHaveLength(1)
})

test('a batch fits in one message when every request lists 400 hosts that are down', () => {
  const unavailable = Array.from({ length: 400 }, () => ({
    node: NODES[0]!,
    zone: 'eu-west-1a',
    apps: ['shop', 'api'],
  }))
  const batch = nextWrite(
    Array.from({ length: 200 }, () => ({ action: { ...grant(0), unavailable } })),
    started(),
  )
  const change = { from: started(), action: { type: 'batch', actions: batch.map(({ action }) => action) } }
  expect(batch.length).toBeGreaterThan(1)
  expect(encodeRequest({ type: 'accept', change, plan: null } as never).byteLength).toBeLessThan(512 * 1024)
})

test('delays announcing a ledger change while several hosts hold permits, unless the phase changes', () => {
  const one = applied(started(), grant(0))
  const three = applied(one, grant(1), grant(2))
  expect(gossipDelayMs(ledgerWith({}, 'per-app'), started())).toBe(0)
  expect(gossipDelayMs(one, three)).toBeGreaterThan(0)
  expect(gossipDelayMs(one, applied(three, { type: 'pause', reason: '', now: NOW }))).toBe(0)
})

const withPermits = (count: number) => {
  const one = applied(started(), grant(0))
  return { ...one, permits: Array.from({ length: count }, (_, token) => ({ ...one.permits[0]!, token })) }
}

test('announces a ledger change immediately once a quarter of the permits are released', () => {
  expect(gossipDelayMs(withPermits(12), withPermits(10))).toBeGreaterThan(0)
  expect(gossipDelayMs(withPermits(12), withPermits(9))).toBe(0)
})

test('the more permits a ledger change releases, the sooner it is announced', () => {
  expect(gossipDelayMs(withPermits(1_000), withPermits(990))).toBe(8_000)
  expect(gossipDelayMs(withPermits(1_000), withPermits(950))).toBe(8_000 / 3)
})

const withBudget = (permits: number, app: object = {}) => {
  const value = withPermits(permits)
  return { ...value, apps: value.apps.map(each => ({ ...each, budget: { hosts: 20, perZone: null }, ...app })) }
}

test('delays announcing ledger changes while most of a large disruption budget is unused', () => {
  expect(gossipDelayMs(withBudget(0), withBudget(1))).toBe(5_700)
  expect(gossipDelayMs(withBudget(2), withBudget(1))).toBe(5_700)
})

test('the start and the end of a pre-deploy command are announced at once', () => {
  const withRun = (end: object | null) => withBudget(0, { jobs: [{ name: 'preDeploy', runs: [{ due: 1, end }] }] })
  expect(gossipDelayMs(withBudget(0), withRun(null))).toBe(0)
  expect(gossipDelayMs(withRun(null), withRun({ at: NOW }))).toBe(0)
})

test('announces each permit immediately when a rollout updates one host at a time', () => {
  const app = { budget: { hosts: 1, perZone: null } }
  expect(gossipDelayMs(withBudget(0, app), withBudget(1, app))).toBe(0)
})

test.each([
  ['the per-zone limit is 1', { budget: { hosts: 20, perZone: 1 } }],
  ['the rollout is over', { phase: 'done' }],
])('a released permit is announced at once if %s', (_, app) => {
  expect(gossipDelayMs(withBudget(2, app), withBudget(1, app))).toBe(0)
})

test('waits for a larger batch of ledger requests when more hosts hold permits', () => {
  const waitOf = (requests: number, permits: number) =>
    lingerMs(Array(requests).fill({ action: grant(0) }), requests, withPermits(permits))
  expect([waitOf(1, 3), waitOf(3, 12), waitOf(4, 12), waitOf(31, 300), waitOf(32, 300)]).toEqual([0, 720, 0, 1_200, 0])
})

test.each([{ app: 'other' }, { app: undefined, kind: 'drain' }])(
  'permits that are unrelated to the rollout (%o) do not delay a write',
  other => {
    const all = withPermits(21)
    const permits = all.permits.map((permit, at) => (at === 0 ? permit : { ...permit, ...other }))
    const [during, after] = [permits, permits.slice(1)].map(held => ({ ...all, permits: held }) as LedgerValue)
    expect(lingerMs([{ action: grant(0) }], 1, after)).toBe(0)
    expect(lingerMs([{ action: release(0, 0) }], 1, during)).toBe(0)
    expect(gossipDelayMs(during!, after!)).toBe(0)
  },
)

test('skips the batching delay for operator commands, for retries, and when there is a backlog', () => {
  const busy = withPermits(12)
  expect(lingerMs([{ action: { type: 'pause', reason: '', now: NOW } }], 1, busy)).toBe(0)
  expect(lingerMs([{ action: grant(0), isSuspect: true }], 1, busy)).toBe(0)
  expect(lingerMs([{ action: grant(0) }], 2, busy)).toBe(0)
})

test.each([0, 15, 16, 300])('computes the exact encoded size of a value with %i permits', count => {
  const value = withPermits(count)
  expect(encodedBytes(value as never)).toBe(encodeValue(value).byteLength)
})

const superseding = (next: Parameters<typeof plan>[0] = {}) =>
  ({
    type: 'start',
    plan: plan({ generation: 2, ...next }),
    now: NOW,
    supersedes: { type: 'abort', reason: 'superseded', now: NOW, meant: { generation: 1, wave: 0 } },
  }) as const

test('a start that supersedes a rollout is one write, with the result of an abort and a plain start', async () => {
  const { rounds, clientAt } = register(started())
  const { supersedes, ...start } = superseding()
  const outcome = await clientAt(0).propose({ ...start, supersedes }, signal)
  expect(outcome).toEqual({ type: 'committed', value: applied(started(), supersedes, start) })
  expect(rounds).toEqual(['read', 'prepare', 'accept'])
})

test('voters get a superseding plan from the proposer if gossip has not brought it to any of them', async () => {
  const action = superseding()
  const plans: PlanLookup = id => (id === action.plan.id ? undefined : knownPlans(id))
  const { clientAt } = register(started(), { plans })
  expect(await clientAt(0, plans).propose(action, signal)).toMatchObject({ value: { plan: action.plan.id } })
})

test.each([
  ['the plan is refused', 'per-app', { notAfter: millis(NOW - 1) }, 'expired'],
  ['the ledger takes no batches', 'legacy', {}, 'conflict'],
] as const)('a superseded rollout is not aborted if %s', async (_, format, next, refused) => {
  const outcome = await register(started(format)).clientAt(0).propose(superseding(next), signal)
  expect(outcome).toEqual({ type: 'refused', refusal: expect.objectContaining({ refused }), value: started(format) })
})

test('a superseding plan starts by itself if the rollout has already ended', async () => {
  const { supersedes, ...start } = superseding()
  const ended = applied(started(), { ...supersedes, reason: 'by hand' })
  const outcome = await register(ended)
    .clientAt(0)
    .propose({ ...start, supersedes }, signal)
  expect(outcome).toEqual({ type: 'committed', value: applied(ended, start) })
})

test('a voter does not propose a start for another member if the abort that comes with it is unsigned', () => {
  expect(forbidden('web', superseding(), { mayOmitSignature: false } as never)).toMatch(
    /abort .* without its signature/,
  )
})
