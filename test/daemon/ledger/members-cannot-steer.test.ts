import { afterEach, expect, test } from 'vitest'
import { signValue } from '../../../daemon/ledger/gossip/signed-values.ts'
import { ANNOUNCEMENT, encode, type Millis, ORDER, type Order, SIGNED_VALUE, sign } from '../../../protocol/index.ts'
import {
  apply,
  decodeReply,
  encodeRequest,
  encodeValue,
  genesis,
  type LedgerAction,
  type LedgerValue,
  type VoterRequest,
} from '../../../rollout/index.ts'
import { plan } from '../../rollout/ledger/fixtures.ts'
import { soon } from '../network/support.ts'
import { diskWith, ids, ledgerPeers, now, type Peer } from './peers.ts'

// Tests that a compromised member cannot control a rollout. Members 1 to 3 are the voters, member 4 holds the running
// rollout's only permit, and member 5 is compromised.

const [HOLDER, ROGUE] = [ids[4]!, ids[5]!]
const update = plan({ roster: [HOLDER, ROGUE, ids[1]!], maxUnavailable: 1, notAfter: 9e12 as Millis })
const first = { ...genesis('web', ids.slice(1, 4)), epoch: 2 }
const running = (
  [
    { type: 'start', plan: update, now: now() },
    { type: 'grant', node: HOLDER, zone: 'z', unavailable: [], now: now() },
  ] as LedgerAction[]
).reduce((value, action) => apply(value, action, () => update) as LedgerValue, first)
const release = { type: 'release', node: HOLDER, token: 1, outcome: 'ok', reason: '', now: now() } as const
const abort = { type: 'abort', reason: '', now: now(), meant: { generation: 1, wave: 0 } } as const

let peers: ReturnType<typeof ledgerPeers>
afterEach(() => peers.stop())

async function startFleet(policy = {}) {
  peers = ledgerPeers(policy)
  peers.plans.add(update)
  const voters: Peer[] = []
  for (const at of [1, 2, 3]) voters.push(await peers.start(at, diskWith(running, first)))
  const [holder, rogue] = [await peers.start(4), await peers.start(5)]
  for (const peer of [holder, rogue]) await peer.groups.read('web', soon())
  const send = (request: VoterRequest, to: readonly Peer[] = voters) =>
    Promise.all(
      to.map(async ({ id }) =>
        decodeReply(await rogue.network.request(id, 'ledger', encodeRequest(request), { signal: soon() })),
      ),
    )
  return {
    voters,
    holder,
    rogue,
    send,
    ledger: () => voters[0]!.quorum.read(soon()),
    propose: (action: object) => rogue.groups.propose('web', action as LedgerAction, soon()),
  }
}

function signed(verb: Order['verb'], rest = {}, at = now()) {
  const body = { group: 'web', generation: 1, verb, reason: '', ...rest }
  const order = sign(ORDER, peers.fleet.id, at, body, [peers.fleet.operator])
  return { ...abort, type: verb, order: order.bytes, signedAt: at }
}
const accept = (value: LedgerValue, action?: LedgerAction): VoterRequest => ({
  type: 'accept',
  group: 'web',
  epoch: 2,
  ballot: { round: 50, node: ROGUE },
  value,
  plan: null,
  change: action === undefined ? null : { from: running, action },
})

test("voters refuse a member's unauthorized proposals", async () => {
  const { propose, ledger } = await startFleet()
  const attempts = [
    release,
    abort,
    { type: 'write-off', node: HOLDER, reason: '', now: now() },
    { type: 'already', node: ids[1], generation: 1, image: update.body.image, now: now() },
    { type: 'already', node: ROGUE, seat: ids[1], generation: 1, image: update.body.image, now: now() },
    { type: 'readmit', node: ROGUE, reason: '', now: now() },
    { ...signed('readmit', { node: HOLDER }), node: ROGUE },
    { type: 'reclaim', node: HOLDER, tokens: [1], now: now() },
    { type: 'stall', reason: '', now: 8e12 },
    { type: 'reconfigure', voters: [ROGUE] },
    { ...signed('pause'), type: 'abort' },
    signed('abort', { group: 'db' }),
    signed('abort', { generation: 7 }),
    { ...signed('write-off', { node: ids[0] }), node: HOLDER },
  ]
  for (const attempt of attempts)
    expect(await propose(attempt), attempt.type).toEqual({
      type: 'no-quorum',
      reason: expect.stringContaining('the voters refuse'),
    })
  expect(await ledger()).toEqual(running)
})

test('a member can release its own permit and relay a signed command, but cannot replay the command', async () => {
  const { propose, holder, ledger } = await startFleet()
  expect(await holder.groups.propose('web', release, soon())).toMatchObject({ value: { permits: [] } })
  const pause = signed('pause')
  expect(await propose(pause)).toMatchObject({ type: 'committed' })
  expect(await propose(signed('resume', {}, (pause.signedAt + 1) as Millis))).toMatchObject({ type: 'committed' })
  await propose(pause)
  expect(await ledger()).toMatchObject({ phase: 'rolling' })
})

test.each([false, true])(
  'a non-voter cannot write or install a ledger value (claims to run fleetd 0.1: %s)',
  async posesAsOld => {
    const { send, ledger, holder } = await startFleet()
    if (posesAsOld) peers.old.announced.add(ROGUE)
    const takeover = { ...running, epoch: 3, voters: [HOLDER, ROGUE, ids[1]!] }
    const replies = [
      ...(await send(accept({ ...running, permits: [] }))),
      ...(await send(accept(apply(running, release, () => update) as LedgerValue, release))),
      ...(await send(accept(apply(running, abort, () => update) as LedgerValue, abort))),
      ...(await send({ type: 'prepare', group: 'web', epoch: 2, ballot: { round: 2 ** 53 - 1, node: ROGUE } })),
      ...(await send({ type: 'install', group: 'web', first: takeover })),
      ...(await send({ type: 'install', group: 'web', first: takeover }, [holder])),
    ]
    expect(replies.filter(({ type }) => type !== 'illegal' && type !== 'rejected')).toEqual([])
    expect(await ledger()).toEqual(running)
    expect(holder.disk.size).toBe(0)
  },
)

test.each([
  [{}, 'aborted'],
  [{ signedOrders: true }, 'rolling'],
])('under policy %j, an unsigned abort from a host on fleetd 0.1 leaves the rollout %s', async (policy, phase) => {
  const { send, ledger } = await startFleet(policy)
  peers.old.announced.add(ROGUE)
  peers.old.certified.add(ROGUE)
  await send(accept(apply(running, abort, () => update) as LedgerValue, abort))
  expect(await ledger()).toMatchObject({ phase })
})

test('neither existing nor new hosts trust a ledger value signed by a non-voter', async () => {
  const { rogue, holder } = await startFleet()
  const bodyOf = (value: LedgerValue) => {
    rogue.news.keep(signValue({ trust: rogue.trust, network: rogue.network } as never, value))
    return { group: 'web', epoch: value.epoch, version: value.version, value: encodeValue(value) }
  }
  const forged = { ...running, version: 99, targets: { app: update.body.image } }
  const usurped = { ...forged, epoch: 9, voters: [ROGUE] }
  for (const value of [forged, usurped]) {
    const { bytes } = sign(SIGNED_VALUE, peers.fleet.id, now(), bodyOf(value), [rogue.key])
    expect(holder.groups.gossip(bytes)).not.toBe('reject')
    expect(holder.groups.known('web') ?? running).toEqual(running)
  }
  const { bytes } = sign(SIGNED_VALUE, peers.fleet.id, now(), bodyOf(usurped), [rogue.key])
  rogue.network.serve('ledger-news', () => bytes)
  await holder.stop()
  expect(await (await peers.start(4)).groups.read('web', soon())).toEqual(running)
})

test('a host neither caches nor forwards a ledger announcement from a non-voter', async () => {
  const { rogue, holder } = await startFleet()
  await holder.groups.read('web', soon())
  holder.groups.follow('web')
  const signed = signValue({ trust: rogue.trust, network: rogue.network } as never, { ...running, version: 99 })
  const { bytes } = sign(ANNOUNCEMENT, peers.fleet.id, now(), rogue.groups.of('web').announcements.add(signed), [
    rogue.key,
  ])
  expect(holder.groups.hear(bytes, ROGUE)).toBe('ignore')
  expect(holder.groups.known('web')).toEqual(running)
})

test("a member's write with a backdated timestamp does not move the rollout's last progress time back", async () => {
  const { send, ledger } = await startFleet()
  peers.old.announced.add(ROGUE)
  const already = { type: 'already', node: ROGUE, generation: 1, image: update.body.image, now: 0 as Millis } as const
  await send(accept(apply(running, already, () => update) as LedgerValue, already))
  const value = await ledger()
  expect(value?.version).toBe(running.version + 1)
  expect(value?.progressAt).toBeGreaterThanOrEqual(running.progressAt)
})

test("a host that cannot reach a quorum ignores a member's claim to be the new voter", async () => {
  const { voters, rogue, holder } = await startFleet()
  const value = encodeValue({ ...running, version: 99, epoch: 9, voters: [ROGUE] })
  const { bytes } = sign(SIGNED_VALUE, peers.fleet.id, now(), { group: 'web', epoch: 9, version: 99, value }, [
    rogue.key,
  ])
  rogue.network.serve('ledger-news', () => bytes)
  for (const voter of voters.slice(1)) await voter.stop()
  for (const peer of [holder, voters[0]!]) {
    await peer.news.discover(soon())
    expect(peer.view.lastVoters()).toMatchObject({ epoch: 2 })
  }
})

test('a host does not sign or serve an unverified ledger value', async () => {
  const { rogue, holder } = await startFleet()
  holder.view.useVotersOf({ ...running, epoch: 9, voters: [ROGUE] }, 'unverified')
  const question = encode(['web', running.epoch, running.version])
  expect(await rogue.network.request(HOLDER, 'ledger-news', question, { signal: soon() })).toHaveLength(0)
})
