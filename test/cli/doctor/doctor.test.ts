import { describe, expect, test } from 'vitest'
import { bySeverity, diagnose } from '../../../cli/doctor/diagnose.ts'
import type { Facts, LedgerFact, ReleaseFact } from '../../../cli/doctor/types.ts'
import { createProgram } from '../../../cli/program.ts'
import type {
  Address,
  CheckupResult,
  GroupVoters,
  HostSharedUser,
  Info,
  LedgerView,
  MemberView,
  Millis,
  NodeId,
  PeerCheck,
  RolloutStatusView,
} from '../../../protocol/index.ts'
import { fakeService, keptPromise, member } from '../../daemon/api/http/fake/index.ts'

const fake = fakeService()
const ALPHA = member('alpha', { id: fake.id })
const [BETA, GAMMA, DELTA] = [member('beta'), member('gamma'), member('delta')]
const INFO: Info = {
  ...((await fake.handlers['GET /v1/info']({}, AbortSignal.timeout(1_000))) as Info),
  fleet: 'ab'.repeat(32) as Info['fleet'],
}
const LEDGER = await fake.handlers['GET /v1/ledger/:group']({ params: { group: 'web' } }, AbortSignal.timeout(1_000))
const VOTERS = [ALPHA, BETA, GAMMA].map(({ id: node, name }) => ({ node, name }))

const peer = ({ id: node, name, status, addrs }: MemberView, change: Partial<PeerCheck> = {}): PeerCheck => ({
  node,
  name,
  status,
  addresses: addrs,
  port: 'open',
  silence: null,
  back: 'open',
  clock: { aheadMs: 3, errorMs: 1 },
  ...change,
})
const ledger = (change: Partial<LedgerView> = {}): LedgerFact => ({
  group: 'web',
  ledger: { ...LEDGER, permits: [], voters: VOTERS, ...change },
})

const sharedOn = ({ id: node, name, group }: MemberView, unprivileged = false): HostSharedUser => ({
  node,
  name,
  group,
  unprivileged,
  apps: ['blog', 'shop'],
  exposed: ['shop'],
  uid: 65_534,
  message: 'they share',
  remedy: 'set run.user',
})

const onNetwork = ({ id: node, name, group }: MemberView, warnings: string[] | null) => ({
  node,
  name,
  group,
  warnings,
})

/** A member whose fleetd runs from an image in its agent layer, as it does after an upgrade rollout. */
const UPGRADED: MemberView = {
  ...ALPHA,
  layers: [{ layer: 'agent', digest: 'a'.repeat(64) as never, version: 'fleetd:0.1.0', state: 'running', progress: 1 }],
}

function facts(change: Partial<Omit<Facts, 'checkup'>> & { checkup?: Partial<CheckupResult> } = {}): Facts {
  const { checkup, ...rest } = change
  return {
    fleetctl: INFO.version,
    info: INFO,
    members: [ALPHA, BETA, GAMMA, DELTA],
    rollouts: [],
    ledgers: [ledger()],
    promises: [],
    releases: [],
    sharedUsers: [],
    privateNetwork: { hosts: [] },
    targets: { layers: [], unknown: [] },
    ...rest,
    checkup: {
      ...fake.checkup,
      user: { uid: 0, name: 'root' },
      peers: [BETA, GAMMA, DELTA].map(each => peer(each)),
      ...checkup,
    },
  }
}

/** Formats each finding as `check severity: message`, followed by its remedy. */
const found = (given: Facts): string[] =>
  bySeverity(diagnose(given)).map(
    ({ check, severity, what, mend, on, run }) => `${check} ${severity}: ${what} | ${mend} | on ${on}: ${run}`,
  )
const apart = (...ahead: readonly number[]): PeerCheck[] =>
  [BETA, GAMMA, DELTA]
    .slice(0, ahead.length)
    .map((each, at) => peer(each, { clock: { aheadMs: ahead[at]!, errorMs: 10 } }))
const rollout = (change: Partial<RolloutStatusView>): RolloutStatusView => ({
  ...fake.status,
  generation: 7,
  phase: 'rolling',
  ...change,
})

test('on a healthy fleet, doctor finds no problems and summarizes each check', () => {
  const checked = diagnose(facts())
  expect(checked.flatMap(({ findings }) => findings)).toEqual([])
  expect(checked.map(({ check, good, skipped }) => `${check}${skipped ? ' skipped' : ''}: ${skipped ?? good}`)).toEqual(
    [
      `fleet: this node is one of 4 members of fleet abababababab, with 2 open links`,
      'identity: no two live members share a name or a key',
      'members: 4 alive, none failed',
      'ports: 3 other members reachable from this node',
      'reachable: 3 other members can connect to this node',
      'answers: 3 other members answered',
      'clock: within a second of 3 other members',
      'disk: 16.0 GiB free, 1.0 GiB reserved; images use 1.0 GiB of 8.0 GiB',
      'images: no damaged chunk',
      'load: the daemon responds promptly to probes from its peers',
      'health: checks pass on 4 members',
      'damage: no damaged or missing file was found in the data directory',
      'quorum: all voters are available (1 group checked)',
      'rollouts: none yet',
      'versions: 0.1.0 everywhere',
      'taints: no member is tainted',
      'promises: none configured',
      'targets: no rollout has completed yet',
      'holders: no host is waiting for an unavailable image',
      'releases: none is deployed',
      'settings: no host needs a restart to apply changed run settings',
      'snapshots: no app asks for snapshots',
      'names skipped: DNS resolution was not checked on alpha',
      'private-network: no app uses it',
      'isolation: fleetd runs as root, which lets it run apps as a separate user; no app with secrets shares its user with another app',
      'invites: this daemon is too old to list invites',
      'alerts skipped: this fleetd is too old to send alerts',
    ],
  )
})

const skippedIn = (given: Facts): string[] =>
  diagnose(given).flatMap(({ check, good, skipped }) => (skipped !== undefined && good === '' ? [check] : []))

test('a check that could not run is skipped, and does not count as passed', () => {
  const offline = { group: 'web', epoch: 1, voters: [], recover: null, local: false, cutOff: true, offline: true }
  expect(skippedIn(facts({ voters: [offline] }))).toEqual(expect.arrayContaining(['ports', 'answers', 'quorum']))
  const unreadable = facts({
    targets: { layers: [], unknown: ['web'] },
    ledgers: [{ group: 'web', ledger: null, error: '' }],
  })
  expect(skippedIn(unreadable)).toEqual(expect.arrayContaining(['targets', 'releases']))
  expect(skippedIn(facts({ checkup: { user: undefined } }))).toEqual(expect.arrayContaining(['releases', 'isolation']))
  expect(skippedIn(facts({ checkup: { peers: [] } }))).toEqual(expect.arrayContaining(['clock']))
})

test('the last report of an offline device does not count as passing checks', () => {
  const checked = diagnose(facts({ members: [ALPHA, { ...BETA, class: 'intermittent', status: 'away' }] }))
  expect(checked.find(({ check }) => check === 'health')!.good).toBe('checks pass on 1 member')
})

test('reports that an old daemon cannot check whether apps share a Unix user', () => {
  const { skipped } = diagnose(facts({ sharedUsers: undefined })).find(({ check }) => check === 'isolation')!
  expect(skipped).toContain('too old to check whether apps share a user')
})

test('the private network passes only if every host that was asked has answered', () => {
  const checkOf = (privateNetwork: Facts['privateNetwork']) =>
    diagnose(facts({ privateNetwork })).find(({ check }) => check === 'private-network')
  expect(checkOf({ hosts: [onNetwork(ALPHA, []), onNetwork(BETA, [])] })?.good).toBe('2 hosts checked, no fault found')
  expect(checkOf({ hosts: [onNetwork(ALPHA, []), onNetwork(BETA, null)] })?.skipped).toBe('no answer from beta')
  expect(checkOf(undefined)?.skipped).toContain('too old')
})

test('reports a host that cannot resolve .fleet names even though its resolver is enabled', () => {
  expect(found(facts({ checkup: { names: { resolver: true, error: 'ENOTFOUND' } } }))).toEqual([
    expect.stringMatching(
      /^names problem: .*do not resolve on alpha \(ENOTFOUND\).*systemctl restart fleetd-resolver$/,
    ),
  ])
})

test('the DNS check reports that the resolver is disabled and that two groups offer the same service', () => {
  const services = [{ name: 'db', port: 5432, protocol: 'tcp', health: 'passing', weight: 100 } as const]
  const members = [{ ...ALPHA, services }, { ...BETA, services, group: 'staging' }, GAMMA, DELTA]
  const checked = diagnose(facts({ members, checkup: { names: { resolver: false, error: null } } }))
  expect(checked.find(({ check }) => check === 'names')!.skipped).toMatch(/is off on alpha.*several groups offer db,/)
})

test.each([
  { dns: '127.0.0.1:8600', summary: /serves DNS on 127.0.0.1:8600; .*forward/ },
  { dns: undefined, summary: /set-resolver on", or .*--dns/ },
])(
  'with the resolver off, the DNS advice depends on whether fleetd runs with --dns (--dns $dns)',
  ({ dns, summary }) => {
    const checked = diagnose(facts({ checkup: { names: { resolver: false, error: null, dns } } }))
    expect(checked.find(({ check }) => check === 'names')!.skipped).toMatch(summary)
  },
)

test('suggests upgrading members whose fleetd is too old to accept the policy', () => {
  const needsUpgrade = { kind: 'policy', reason: 'refused policy 4, which uses the field "freeze"' }
  const members = [ALPHA, { ...BETA, needsUpgrade }, { ...GAMMA, needsUpgrade }, DELTA]
  expect(found(facts({ members }))).toEqual([
    expect.stringMatching(
      /^versions problem: fleetd on beta, gamma is too old: it refused policy 4, .* \| Upgrade fleetd/,
    ),
  ])
})

test('reports no findings for a single-node fleet', () => {
  const alone = facts({
    members: [ALPHA],
    ledgers: [ledger({ voters: VOTERS.slice(0, 1) })],
    checkup: { peers: [], links: 0 },
  })
  expect(found(alone)).toEqual([])
})

const dead = (of: MemberView): MemberView => ({ ...of, status: 'failed' })

const SHOP: ReleaseFact = { app: 'shop', group: 'web', isContainer: false, runsOn: [ALPHA.id], refusals: [] }
const UNPRIVILEGED = { user: { uid: 998, name: 'fleetd' } }
const reconfigured = (of: MemberView): MemberView => ({
  ...of,
  layers: of.layers.map(layer => ({ ...layer, settingsChanged: true })),
})

const asked = (problems: readonly (string | null)[], recover: string | null): GroupVoters => ({
  group: 'web',
  epoch: 2,
  recover,
  local: false,
  voters: VOTERS.map((voter, at) => ({ ...voter, problem: problems[at]! })),
})

const CASES: readonly (readonly [name: string, given: Facts, expected: readonly (string | RegExp)[]])[] = [
  [
    'reports a daemon that belongs to no fleet',
    facts({ info: { ...INFO, fleet: null }, members: [], ledgers: [] }),
    [/^fleet problem: this daemon belongs to no fleet \| .*fleetctl join TOKEN.* \| on alpha: fleetctl init$/],
  ],
  [
    'reports a daemon with no peer connections',
    facts({ checkup: { links: 0 } }),
    [
      /^fleet problem: this daemon has no connection to any of 3 other members \|.*\| on alpha: fleetctl join 192.0.2.10:7946$/,
    ],
  ],
  [
    'reports a second daemon that uses a copy of the data directory',
    facts({ checkup: { twin: { at: fake.checkup.at, addresses: ['/ip4/192.0.2.77/tcp/7946' as Address] } } }),
    [
      /^identity problem: another daemon at 192\.0\.2\.77:7946 uses this node's key: the data directory .* was copied.*\| Stop the daemon that uses the copied key/,
    ],
  ],
  [
    'ignores a duplicate daemon last seen 11 minutes ago',
    facts({ checkup: { twin: { at: (fake.checkup.at - 11 * 60_000) as Millis, addresses: [] } } }),
    [],
  ],
  [
    'reports local clock skew when all peers disagree with this host',
    facts({ checkup: { peers: apart(90_000, 91_000, 89_000) } }),
    [
      /^clock problem: the clock of this host is 1m 30s behind, according to 3 of 3 members \|.*\| on alpha: timedatectl/,
    ],
  ],
  [
    'warns about clock skew on a single peer',
    facts({ checkup: { peers: apart(2, -20_000, 7) } }),
    [/^clock warning: the clock of gamma is 20s behind \|.*\| on gamma: timedatectl/],
  ],
  [
    'names both hosts for clock skew when only one peer is measured',
    facts({ checkup: { peers: apart(-600_000) } }),
    [/^clock problem: the clocks of this host and of beta are 10m apart \|.*\| on alpha and beta: timedatectl/],
  ],
  [
    'ignores clock skew that is tolerable given the measurement error',
    facts({ checkup: { peers: [peer(BETA, { clock: { aheadMs: 6_000, errorMs: 2_000 } })] } }),
    [],
  ],
  [
    'ignores a forward clock jump that the daemon has recovered from',
    facts({ checkup: { at: (fake.checkup.wall + 7_200_000) as Info['startedAt'], trusted: fake.checkup.wall } }),
    [],
  ],
  [
    'reports early plan expiry when trusted time is ahead of the host clock',
    facts({ checkup: { trusted: (fake.checkup.wall + 7_200_000) as Info['startedAt'] } }),
    [/^clock problem: plans expire 2h early on this host: .*\| on alpha: timedatectl status$/],
  ],
  [
    "warns when the daemon's clock is ahead of the host's",
    facts({ checkup: { at: (fake.checkup.wall + 30_000) as Info['startedAt'] } }),
    [/^clock warning: the daemon's clock is 30s ahead of the host's.*\| on alpha: systemctl restart fleetd$/],
  ],
  [
    'reports free disk space below the minimum',
    facts({ checkup: { disk: { ...fake.checkup.disk, free: 2 ** 29 } } }),
    [
      /^disk problem: the disk of \/var\/lib\/fleetd has 512 MiB left, below the minimum of 1.0 GiB .*\| on alpha: fleetctl image gc --all$/,
    ],
  ],
  [
    'warns when free disk space is near the minimum',
    facts({ checkup: { disk: { ...fake.checkup.disk, free: 1.5 * 2 ** 30 } } }),
    [/^disk warning: .* has 1.5 GiB left; fleetd stops fetching images when less than 1.0 GiB is free/],
  ],
  [
    'reports an image store that has reached its quota',
    facts({ checkup: { disk: { ...fake.checkup.disk, used: 2 ** 33 } } }),
    [/^disk problem: images use 8.0 GiB, which fills the quota \(--quota\).*\| on alpha: fleetctl image gc --all$/],
  ],
  [
    'reports corrupt chunks',
    facts({ checkup: { damagedChunks: 1 } }),
    [/^images problem: 1 stored chunk no longer matches its digest.*\| on alpha: fleetctl image list$/],
  ],
  ['warns about an overloaded host', facts({ checkup: { healthScore: 4 } }), [/^load warning: .*health score 4 of 8/]],
  [
    'reports failing health checks on this host and on peers',
    facts({
      members: [
        { ...ALPHA, health: 'failing', reason: 'http 500' },
        { ...BETA, health: 'failing', reason: 'no answer' },
        GAMMA,
        DELTA,
      ],
    }),
    [
      /^health problem: a health check is failing on this host: http 500 \|.*\| on alpha: fleetctl why alpha$/,
      /^health problem: health checks are failing on beta: no answer \|.*\| on alpha: fleetctl why beta$/,
    ],
  ],
  [
    'reports a live member whose port is blocked',
    facts({
      checkup: { peers: [peer(BETA, { port: 'none', silence: 'no route', back: null, clock: null }), peer(GAMMA)] },
    }),
    [
      /^ports problem: nothing answers at the advertised address of beta \(192.0.2.10:7946\), though that member is alive \| Open that TCP port.*\| on beta: ss -ltn$/,
    ],
  ],
  [
    'reports members that do not listen on their advertised address',
    facts({ checkup: { peers: [BETA, GAMMA].map(each => peer(each, { port: 'refused' })) } }),
    [/^ports problem: nothing listens at the advertised address of beta, gamma .*--advertise/],
  ],
  [
    'reports that no peer can connect to this host',
    facts({ checkup: { peers: [BETA, GAMMA].map(each => peer(each, { back: 'none' })) } }),
    [/^reachable problem: no tested member can connect to this node at 192.0.2.10:7946 \|.*\| on alpha: ss -ltn$/],
  ],
  [
    'warns when one peer cannot connect to this host',
    facts({ checkup: { peers: [peer(BETA, { back: 'refused' }), peer(GAMMA)] } }),
    [/^reachable warning: beta \(1 of 2\) cannot connect to this node/],
  ],
  [
    'warns about an unresponsive member whose port is open',
    facts({ checkup: { peers: [peer(BETA, { silence: 'not within 4 s', clock: null, back: null })] } }),
    [
      /^answers warning: beta does not answer, though the port is open: not within 4 s \|.*\| on beta: journalctl -u fleetd/,
    ],
  ],
  [
    'ignores failed inbound connections when this host uses a relay',
    facts({
      info: { ...INFO, addresses: [`/p2p/${GAMMA.id}/p2p-circuit` as PeerCheck['addresses'][number]] },
      checkup: { peers: [BETA, GAMMA].map(each => peer(each, { back: 'none' })) },
    }),
    [],
  ],
  [
    'ignores the unreachable port of a member that uses a relay',
    facts({
      checkup: {
        peers: [
          peer(BETA, { port: 'none', addresses: [`/p2p/${GAMMA.id}/p2p-circuit` as PeerCheck['addresses'][number]] }),
        ],
      },
    }),
    [],
  ],
  [
    'suggests force-leave for a failed member whose address this daemon now has',
    facts({
      members: [ALPHA, dead(BETA)],
      ledgers: [],
      checkup: { peers: [peer(dead(BETA), { port: 'none', silence: 'gone', clock: null, back: null })] },
    }),
    [
      /^members problem: beta has failed, and this daemon now uses the same address \|.*on alpha: fleetctl force-leave beta$/,
    ],
  ],
  [
    'reports failed members and whether their hosts are up',
    facts({
      info: { ...INFO, addresses: [] },
      members: [ALPHA, dead(BETA), dead(GAMMA), dead({ ...DELTA, group: 'db' })],
      ledgers: [],
      checkup: {
        peers: [
          peer(dead(BETA), { port: 'refused', silence: 'gone', clock: null, back: null }),
          peer(dead(GAMMA), { port: 'none', silence: 'gone', clock: null, back: null }),
        ],
      },
    }),
    [
      /^members problem: beta has failed: the host is up, but fleetd is not running \|.*force-leave beta \| on beta: systemctl start fleetd$/,
      /^members problem: gamma has failed: the host does not answer \|.*\| on gamma: systemctl start fleetd$/,
      /^members problem: delta has failed \|/,
    ],
  ],
  [
    'reports an overdue device',
    facts({ members: [ALPHA, { ...BETA, status: 'overdue' }, GAMMA, DELTA], ledgers: [] }),
    [/^members problem: beta is overdue.*\| on alpha: fleetctl force-leave beta$/],
  ],
  [
    'warns about a suspect member',
    facts({
      members: [ALPHA, { ...BETA, status: 'suspect' }, GAMMA, DELTA],
      checkup: { peers: [peer({ ...BETA, status: 'suspect' }, { port: 'refused', silence: 'gone', back: null })] },
    }),
    [/^members warning: beta is suspected.*fleetctl members --watch$/],
  ],
  [
    'reports a lost quorum',
    facts({
      members: [ALPHA, dead(BETA), dead(GAMMA)],
      ledgers: [{ group: 'web', ledger: null, error: 'too few voters answer' }],
      checkup: { peers: [] },
    }),
    [
      /^quorum problem: the ledger of group web cannot be read from a majority .*: too few voters answer \| .*\(beta, gamma\).*\| on beta: systemctl start fleetd$/,
      /^members problem: beta, gamma have failed/,
    ],
  ],
  [
    'warns about a live voter that cannot vote',
    facts({ voters: [asked([null, 'disk full', null], null)] }),
    [/^quorum warning: group \S+ has 3 voters, and beta \(disk full\) cannot vote.*on beta: fleetctl doctor$/],
  ],
  [
    'suggests ledger recover when a majority of voters is gone',
    facts({ voters: [asked([null, 'failed', 'left'], 'fleetctl ledger recover web --lost beta --reason "lost"')] }),
    [/^quorum problem: group web has lost its quorum.*beta \(failed\), gamma \(left\).*on alpha: fleetctl ledger rec/],
  ],
  [
    'gives one remedy when the failed members are the lost voters',
    facts({
      members: [ALPHA, dead(BETA), dead(GAMMA)],
      checkup: { links: 0, peers: [] },
      voters: [asked([null, 'failed', 'failed'], 'fleetctl ledger recover web --lost beta --lost gamma --reason x')],
    }),
    [
      /^quorum problem: .*fleetctl ledger recover/,
      /^fleet problem: .*If the other members are down, follow the advice on the lost quorum/,
      /^members problem: (?!.*force-leave).*follow the advice on the lost quorum/,
    ],
  ],
  [
    'gives an offline device one warning',
    facts({
      members: [ALPHA, { ...BETA, status: 'failed' }, GAMMA],
      checkup: { links: 0, peers: [peer(GAMMA, { port: 'none', silence: 'timeout' })] },
      voters: [{ ...asked(['failed'], null), cutOff: true, offline: true }],
    }),
    [/^fleet warning: this device is offline/],
  ],
  [
    'does not suggest ledger recover on an isolated host',
    facts({ voters: [{ ...asked(['failed'], null), cutOff: true }] }),
    [/^quorum problem: this host has reached no other member(?!.*(recover|lost))/],
  ],
  [
    'reports a ledger recovery whose signer was removed from the policy',
    facts({ voters: [{ ...asked([null, null, null], null), orphanedRecovery: true }] }),
    [/^quorum problem: .*new hosts cannot verify the recovery or use the ledger.*fleetctl policy apply/],
  ],
  [
    'warns when the voters cannot be queried',
    facts({ votersError: 'timed out' }),
    [/^quorum warning: failed to query .*timed out/],
  ],
  [
    'warns when one more voter failure would lose the quorum',
    facts({ members: [ALPHA, BETA, dead(GAMMA), DELTA], checkup: { peers: [] } }),
    [
      /^members problem: gamma has failed/,
      /^quorum warning: group web has 3 voters, and gamma \(failed\) cannot vote; one more failure loses the quorum/,
    ],
  ],
  [
    'reports a paused rollout',
    facts({ rollouts: [rollout({ phase: 'paused', reason: 'nothing moved for 10m' })] }),
    [
      /^rollouts problem: generation 7 of group web is paused: nothing moved for 10m \|.*fleetctl rollout undo --group web.* \| on alpha: fleetctl rollout resume --group web$/,
    ],
  ],
  [
    'reports a paused rollout when another app has a newer rollout',
    facts({ rollouts: [rollout({ app: 'shop', generation: 8 }), rollout({ app: 'blog', phase: 'paused' })] }),
    [/^rollouts problem: generation 7 \(blog\) of group web is paused.* resume --group web --app blog$/],
  ],
  [
    'reports a member that is too old for a per-app ledger',
    facts({
      members: [
        ...[ALPHA, BETA, GAMMA].map(each => ({ ...each, features: ['app-ledger'] })),
        { ...DELTA, features: [] },
      ],
      ledgers: [ledger({ perApp: true })],
    }),
    [/^versions problem: fleetd on delta is too old for the ledger of group web.*Install the current package/],
  ],
  [
    'reports a permit held by a failed member',
    facts({
      members: [ALPHA, BETA, GAMMA, dead(DELTA)],
      rollouts: [
        rollout({
          permits: [{ token: 3, node: DELTA.id, name: 'delta', kind: 'replace', since: 0 as Info['startedAt'] }],
        }),
      ],
      checkup: { peers: [] },
    }),
    [
      /^members problem: delta has failed.*write-off delta/,
      /^rollouts problem: in group web, delta is down and holds permit 3.*\| on alpha: fleetctl node write-off delta/,
    ],
  ],
  [
    'warns about mixed fleetd versions',
    facts({ members: [ALPHA, BETA, { ...GAMMA, version: '0.0.9' }, DELTA] }),
    [
      /^versions warning: the fleet runs 2 versions of fleetd: 0.1.0 on 3 members, 0.0.9 on gamma \|.*\| on gamma: fleetctl version$/,
    ],
  ],
  [
    'warns when the fleetctl and daemon versions differ',
    facts({ fleetctl: '0.2.0' }),
    [/^versions warning: this fleetctl is version 0.2.0, but the daemon is version 0.1.0/],
  ],
  [
    'suggests fleetctl upgrade when the package is newer than the agent layer',
    facts({ fleetctl: '0.2.0', members: [UPGRADED, BETA, GAMMA, DELTA] }),
    [/^versions warning: .*installing a package does not replace it \|.*\| on alpha: fleetctl upgrade$/],
  ],
  [
    'warns when fleetctl is older than the upgraded daemon',
    facts({ fleetctl: '0.0.9', members: [UPGRADED, BETA, GAMMA, DELTA] }),
    [/^versions warning: .*Install the 0.1.0 package on the machine where you run fleetctl/],
  ],
  [
    'reports broken host promises but not those under repair',
    facts({
      promises: [
        keptPromise('orders', { state: 'broken', reason: 'check http: it answered 503' }),
        keptPromise('archive', { state: 'repairing' }),
      ],
    }),
    [
      /^promises problem: promise \(host check\) orders is failing on beta: check http: it answered 503 \|.*\| on alpha: fleetctl why beta$/,
    ],
  ],
  [
    'warns when a non-root daemon runs a release as its own user',
    facts({ releases: [SHOP], checkup: UNPRIVILEGED }),
    [
      /^isolation warning: .*\(shop\) run as the same user as fleetd, fleetd: they can read \/var\/lib\/fleetd\/node.key, use its API socket/,
    ],
  ],
  ['does not warn when a root daemon runs a release', facts({ releases: [SHOP] }), []],
  [
    'does not warn about a non-root daemon if releases are containers or run elsewhere',
    facts({
      releases: [
        { ...SHOP, isContainer: true },
        { ...SHOP, runsOn: [BETA.id] },
      ],
      checkup: UNPRIVILEGED,
    }),
    [],
  ],
  [
    'warns once for all hosts about apps that share a user',
    facts({ sharedUsers: [sharedOn(BETA), sharedOn(GAMMA)] }),
    [
      /^isolation warning: on beta, gamma, they share \| To isolate the apps from each other, set run.user\. \| on alpha: fleetctl deploy/,
    ],
  ],
  [
    "warns only once about local apps that share a non-root daemon's user",
    facts({ releases: [SHOP], checkup: UNPRIVILEGED, sharedUsers: [sharedOn(ALPHA, true), sharedOn(BETA, true)] }),
    [/^isolation warning: fleetd is not root/, /^isolation warning: on beta, they .* on beta: systemctl edit fleetd$/],
  ],
  [
    "warns when the apps' users cannot be checked",
    facts({ sharedUsersError: 'timed out' }),
    [/^isolation warning: failed to check whether apps share an OS user: timed out/],
  ],
  [
    'reports each fault of the private network once, with its host',
    facts({
      privateNetwork: {
        hosts: [onNetwork(ALPHA, ['no reply', 'too large']), onNetwork(BETA, ['no reply']), onNetwork(GAMMA, null)],
      },
    }),
    [
      /^private-network problem: alpha: no reply \|.* on alpha: journalctl/,
      /^private-network problem: alpha: too large \|/,
      /^private-network problem: beta: no reply \|.* on beta: journalctl/,
    ],
  ],
  [
    'warns when the private network cannot be checked',
    facts({ privateNetwork: { error: 'timed out' } }),
    [/^private-network warning: .*could not be checked: timed out/],
  ],
  [
    'reports hosts that reject a release, grouped by reason',
    facts({
      releases: [
        {
          ...SHOP,
          refusals: [
            { name: 'beta', reason: 'off' },
            { name: 'gamma', reason: 'too old' },
            { name: 'delta', reason: 'off' },
          ],
        },
      ],
    }),
    [
      /^releases problem: beta, delta do not run app shop of group web: off \|.*fleetctl status shop --group web$/,
      /^releases problem: gamma does not run app shop of group web: too old/,
    ],
  ],
  [
    'warns when the apps cannot be checked',
    facts({ releasesError: 'timed out' }),
    [/^releases warning: .*could not be checked: timed out/],
  ],
  [
    "suggests a restart when a layer's run settings have changed",
    facts({ members: [ALPHA, reconfigured(BETA), reconfigured(GAMMA), DELTA] }),
    [
      /^settings warning: .* layer app have changed in the configuration of beta, gamma,.*fleetctl restart app --group web$/,
    ],
  ],
  [
    'warns about tainted slots',
    facts({ members: [ALPHA, { ...BETA, taint: ['hotfix', 'age'] }, GAMMA, DELTA] }),
    [/^taints warning: beta \(hotfix, age\) is tainted \|.*\| on alpha: fleetctl drift beta$/],
  ],
]

describe('doctor findings', () => {
  test.each(CASES)('%s', (_, given, expected) => {
    expect(found(given)).toEqual(expected.map(each => expect.stringMatching(each)))
  })
})

test('every suggested fleetctl command is valid', async () => {
  const commands = CASES.flatMap(([, given]) =>
    bySeverity(diagnose(given)).flatMap(({ run }) => run.replace(/ > \S+/, '').split(' && ')),
  ).filter(run => run.startsWith('fleetctl '))
  expect(commands.length).toBeGreaterThan(10)
  for (const command of commands) {
    const words = [...command.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word).slice(1)
    let named: string | undefined
    await createProgram('1', words, async what => {
      named = what
    }).parseAsync(words, { from: 'user' })
    expect(named, command).toBeTypeOf('string')
  }
})

test('shortens a long list of members to five names and a count', () => {
  const many = Array.from({ length: 12 }, (_, at) => member(`web-${at}`, { status: 'failed' }))
  const [finding] = found(facts({ members: [ALPHA, ...many], ledgers: [], checkup: { peers: [] } }))
  expect(finding).toContain('web-0, web-1, web-2, web-3, web-4 and 7 more have failed')
})

test('distinguishes members with the same name by node ID', () => {
  const twin: MemberView = { ...member('beta'), status: 'failed' }
  const given = facts({
    members: [ALPHA, BETA, GAMMA, DELTA, twin],
    rollouts: [
      rollout({
        permits: [{ token: 3, node: BETA.id as NodeId, name: 'beta', kind: 'replace', since: 0 as Info['startedAt'] }],
      }),
    ],
  })
  const { id } = given.members.find(({ status }) => status === 'failed')!
  expect(found(given)).toEqual([
    expect.stringMatching(`^identity problem: beta runs under a new key.*force-leave ${id}$`),
  ])
})

test('warns that a failed member counts against the budget if its name is reused in another group', () => {
  const report = (group: string) =>
    found(facts({ members: [ALPHA, BETA, GAMMA, DELTA, { ...member('beta'), status: 'failed', group }] })).join()
  expect(report(BETA.group)).not.toContain('counts against')
  expect(report('other')).toContain('listed as failed and counts against')
})

test('reports damaged files with their impact and a cleanup command', () => {
  const file = (name: string, consequence: string) =>
    ({ file: name, at: 0 as Millis, problem: 'damaged', restored: false, consequence }) as const
  const damagedFiles = [
    file('db/CURRENT', 'fetched again'),
    file('packs/1', 'fetched again'),
    file('state/pins', 'gone'),
  ]
  expect(found(facts({ checkup: { damagedFiles } }))).toEqual([
    expect.stringMatching(/^damage warning: .*db\/CURRENT \(damaged\), packs\/1 .*fetched again.*rm -r \S+\/damaged$/),
    expect.stringMatching(/^damage warning: .*state\/pins .*gone/),
  ])
})
