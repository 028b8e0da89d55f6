import { afterEach, beforeEach, expect, test } from 'vitest'
import { createRecoveries } from '../../../../daemon/ledger/recovery/recovery.ts'
import { createVoterReport } from '../../../../daemon/ledger/voter/report.ts'
import {
  eraOf,
  generateKeyPair,
  millis,
  NO_NODE,
  type NodeId,
  nodeIdOf,
  openRecovery,
  RECOVERY,
  type Recovery,
  seededRandom,
  sign,
  withPolicy,
} from '../../../../protocol/index.ts'
import { quorumRemedy } from '../../../../protocol/rollouts/diagnosis.ts'
import { genesis, type LedgerValue, recovered } from '../../../../rollout/index.ts'
import { nextPolicy } from '../../../protocol/fleet.ts'
import { image, plan } from '../../../rollout/ledger/fixtures.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { quiet, soon } from '../../network/support.ts'
import { diskWith, ids, ledgerPeers, now } from '../peers.ts'

const first = { ...genesis('web', ids.slice(1, 4)), epoch: 2 }
const last: LedgerValue = { ...first, version: 9, denied: [image('bad')], fenced: [ids[0]!] }
const briefly = () => AbortSignal.timeout(500)

let peers: ReturnType<typeof ledgerPeers>
let authority: typeof peers.fleet.authority
beforeEach(() => {
  speedUpTime()
  peers = ledgerPeers()
  authority = peers.fleet.authority
})
afterEach(() => peers.stop())

const signed = (body: Recovery, key = peers.fleet.operator) =>
  openRecovery(authority, sign(RECOVERY, authority.fleet, now(), body, [key]).bytes)

/**
 * Starts a host. In its member list, running members are alive and the nodes in `failed` have the status `listedAs`.
 * `knew` is the peer list stored on the host's disk, and `restored` are the devices that it remembers.
 */
async function host(
  at: number,
  disk?: Map<string, Uint8Array>,
  {
    failed = [] as NodeId[],
    knew = [] as NodeId[],
    hostClass = 'cloud',
    listedAs = 'failed',
    restored = [] as NodeId[],
  } = {},
) {
  const peer = await peers.start(at, disk)
  const member = (id: NodeId, status: string) => ({
    id,
    status,
    name: `n${ids.indexOf(id)}`,
    group: 'web',
    zone: 'z',
    class: 'cloud',
    addresses: [],
    layers: [{ layer: 'app', digest: image('v1') }],
  })
  const all = () => [
    ...peers.up.map(({ self }) => member(self, 'alive')),
    ...failed.map(id => member(id, listedAs)),
    ...restored.map(id => ({ ...member(id, 'away'), class: 'intermittent' })),
  ]
  const node = {
    network: peer.network,
    now,
    random: seededRandom(at),
    log: quiet,
    labels: () => ({ group: 'web', class: hostClass }),
    trust: { demand: () => authority },
    directory: {
      members: () => ({
        isRestored: (id: NodeId) => restored.includes(id),
        links: () =>
          all()
            .map(({ id }) => id)
            .filter(id => id !== ids[at]),
      }),
      all,
      find: (id: NodeId) => all().find(each => each.id === id),
    },
    documents: { subscribe: () => undefined },
    audit: { note: () => undefined },
    dataDir: { peers: { load: async () => knew.map(id => [id, []]) } },
  } as never
  const recoveries = createRecoveries(node, peer.groups, peers.plans)
  const report = createVoterReport(node, peer.groups, recoveries, { local: () => new Map() } as never)
  return {
    ...peer,
    recoveries,
    draft: () => recoveries.draft('web', soon()),
    report: async () => (await report({ onlyLost: true }, soon()))[0],
  }
}
const nodesOf = ({ members }: Recovery) => members.map(({ node }) => node)

test('two competing ledger recoveries get non-overlapping ranges of epochs and permit sequence numbers', async () => {
  const a = await host(1, diskWith(last, first), { failed: [ids[2]!] })
  const drafts = [(await a.draft()).recovery, (await a.draft()).recovery]
  const [lower, higher] = drafts.sort((x, y) => x.epoch - y.epoch) as [Recovery, Recovery]
  a.recoveries.accept(signed(lower))
  expect(eraOf(lower.epoch)).toBeGreaterThan(1)
  expect(a.view.isKnownEra(recovered(higher))).toBe(false)
  expect(higher.nextToken - lower.nextToken).toBeGreaterThanOrEqual(1_000_000)
})

test('refuses to draft a recovery if the ledger has used up its permit sequence numbers', async () => {
  const a = await host(1, diskWith({ ...last, nextToken: 2 ** 39 }, first), { failed: [ids[2]!] })
  await expect(a.draft()).rejects.toThrow(/used up its permit sequence numbers/)
})

test("a recovery's member list includes a host that is known only to another member", async () => {
  const [a] = [await host(1, diskWith(last, first)), await host(4, undefined, { failed: [ids[5]!] })]
  expect(nodesOf((await a.draft()).recovery).sort()).toEqual([ids[1], ids[4], ids[5]].sort())
})

test('a member cannot block a recovery by reporting a very long list of hosts', async () => {
  const failed = Array.from({ length: 400 }, () => nodeIdOf(generateKeyPair().publicKey))
  const [a] = [await host(1, diskWith(last, first), { failed: [ids[5]!] }), await host(4, undefined, { failed })]
  expect(nodesOf((await a.draft()).recovery).sort()).toEqual([ids[1], ids[4], ids[5]].sort())
})

test('a host that has never reached another member does not suggest or prepare a ledger recovery', async () => {
  const alone = await host(5)
  await expect(alone.draft()).rejects.toThrow(/has never reached another member/)
  expect(await alone.report()).toMatchObject({ cutOff: true, recover: null })
})

test('a restarted host does not suggest a ledger recovery if it knows its peers only from saved state', async () => {
  const alone = await host(1, diskWith(last, first), { knew: ids.slice(2, 4), restored: [ids[5]!] })
  expect(await alone.report()).toMatchObject({ cutOff: true, recover: null })
})

test('an intermittent device suggests a recovery only if it can reach an always-on member', async () => {
  const device = await host(1, diskWith(last, first), { failed: ids.slice(2, 4), hostClass: 'intermittent' })
  expect(await device.report()).toMatchObject({ offline: true, recover: null })
  await host(4)
  expect((await device.report())?.recover).toContain('ledger recover')
})

test.each([
  { status: 'suspect', mayBeSlow: true },
  { status: 'failed', mayBeSlow: undefined },
])(
  'reports that unresponsive voters may just be slow, unless they are marked failed (status $status)',
  async ({ status, mayBeSlow }) => {
    const survivor = await host(1, diskWith(last, first), { failed: ids.slice(2, 4), listedAs: status })
    expect((await survivor.report())!.mayBeSlow).toBe(mayBeSlow)
  },
)

test.each([
  { count: 1, advice: /^Start those voters again/ },
  { count: 2, advice: /^Revoked voters cannot rejoin.*Once they are off, run:$/ },
])('advises restarting voters unless most are revoked ($count of 3 revoked)', async ({ count, advice }) => {
  const survivor = await host(1, diskWith(last, first), { failed: ids.slice(2, 4) })
  authority = { ...authority, revoked: new Map(ids.slice(2, 2 + count).map(id => [id, {} as never])) }
  expect(quorumRemedy((await survivor.report())!).advice).toMatch(advice)
})

test('a ledger recovery treats all known peers as lost if the host has not reached any since startup', async () => {
  const alone = await host(1, diskWith(last, first), { knew: [ids[2]!, ids[4]!] })
  const { silent, recovery } = await alone.draft()
  expect(silent.map(({ node }) => node).sort()).toEqual(ids.slice(2, 5).sort())
  expect(recovery.fenced).toContain(ids[4])
})

test('lists a recovery as orphaned once its signer is removed, until a current operator signs it again', async () => {
  const a = await host(1, diskWith(last, first), { failed: [ids[2]!] })
  const { recovery } = await a.draft()
  a.recoveries.accept(signed(recovery))
  expect(a.recoveries.orphaned()).toEqual([])
  const [{ operator, first: policy }, heir] = [peers.fleet, generateKeyPair()]
  authority = withPolicy(authority, nextPolicy(peers.fleet, policy, [heir], [operator, heir]).bytes)
  expect(a.recoveries.orphaned()).toMatchObject([{ body: recovery }])
  expect(() => signed(recovery, operator)).toThrow(/not signed by an operator/)
  await expect(a.recoveries.assertNeeded({ ...recovery, denied: [] }, soon())).rejects.toThrow(/is not lost/)
  await a.recoveries.assertNeeded(recovery, soon())
  a.recoveries.accept(signed(recovery, heir))
  expect(a.recoveries.orphaned()).toEqual([])
})

test.each<[string, (recovery: Recovery) => Partial<Recovery>]>([
  ['omits the member', () => ({ members: [] })],
  ['drops image', () => ({ denied: [] })],
  ['would undo "fleetctl node write-off"', ({ lost }) => ({ fenced: lost })],
  ['would reuse permit tokens', () => ({ nextToken: 1 })],
])('a voter given a ledger recovery that %s abstains until it gets a valid one', async (fault, change) => {
  const a = await host(1, diskWith({ ...last, nextToken: 7 }, first), { failed: [ids[2]!] })
  const { recovery } = await a.draft()
  a.recoveries.accept(signed({ ...recovery, ...change(recovery) }))
  expect(await a.quorum.read(briefly())).toBeNull()
  expect((await a.quorum.survey(undefined, soon())).silent.get(a.id)).toContain(fault)

  a.recoveries.accept(signed((await a.draft()).recovery))
  expect(await a.quorum.read(soon())).toMatchObject({
    denied: last.denied,
    permits: [{ node: a.id }],
    fenced: expect.arrayContaining([ids[0], ids[2], ids[3]]),
  })
})

/**
 * Lets the founder vote, and then restarts it with data loss. Depending on `loss`, either the ledger file is deleted or
 * the disk holds nothing but a damaged ledger file.
 */
async function forgetfulFounder(loss: string) {
  const before = await peers.start(0)
  await before.groups.propose(
    'web',
    { type: 'grant', node: before.id, zone: 'z', unavailable: [], drain: true, now: now() },
    soon(),
  )
  await before.stop()
  peers.plans.add(plan({ group: 'web' }))
  before.disk.delete('ledger/web')
  return host(0, loss === 'deleted' ? before.disk : new Map([['ledger/web', Uint8Array.of(1)]]))
}

test.each(['deleted', 'damaged'])(
  "a recovery does not write off the sole voter when that voter's ledger file is %s",
  async loss => {
    const founder = await forgetfulFounder(loss)
    const { recovery, silent, rebuilt } = await founder.draft()
    expect({ silent, rebuilt, lost: recovery.lost }).toEqual({ silent: [], rebuilt: true, lost: [NO_NODE] })
    founder.recoveries.accept(signed(recovery))
    expect(await founder.quorum.read(soon())).toMatchObject({
      voters: [founder.id],
      fenced: [NO_NODE],
      targets: { app: image('v1') },
    })
  },
)

test('a voter with a corrupt ledger file does not rebuild the ledger from a day-old recovery statement', async () => {
  const founder = await forgetfulFounder('damaged')
  founder.recoveries.accept(signed({ ...(await founder.draft()).recovery, at: millis(now() - 86_400_000) }))
  expect(await founder.quorum.read(briefly())).toBeNull()
})

test('a recovery marks a dead voter as lost, but not a live voter whose ledger file is corrupt', async () => {
  const [a] = [await host(1, diskWith(last, first)), await host(2, new Map([['ledger/web', Uint8Array.of(1)]]))]
  const { recovery, rebuilt } = await a.draft()
  expect({ lost: recovery.lost, rebuilt }).toEqual({ lost: [ids[3]], rebuilt: undefined })
  expect(await a.report()).toMatchObject({
    recover: `fleetctl ledger recover web --lost ${ids[3]} --reason "voters lost"`,
  })
})
