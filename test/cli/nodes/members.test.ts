import { readFile, rm, stat } from 'node:fs/promises'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { VERSION } from '../../../cli/version.ts'
import { CERTIFICATE, certify, FleetError, type Millis, open, parseToken } from '../../../protocol/index.ts'
import { type Fake, keptPromise, member, nodeId } from '../../daemon/api/http/fake/index.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

test('init creates a key with mode 0600 and a fleet with this daemon as its first member', async () => {
  expect((await stat(ctl.keyFile)).mode & 0o777).toBe(0o600)
  const { policy } = fake.authority!
  expect(policy).toMatchObject({
    version: 1,
    previous: null,
    threshold: 1,
    groups: { '*': { genesisVoters: [fake.id] } },
  })
  expect(policy.publishers).toEqual(policy.operators)
  // Check that the invite token that `init` sent to the daemon can issue a certificate for this node.
  const certificate = certify(fake.token!, fake.id, Date.now() as Millis)
  expect(open(CERTIFICATE, fake.authority!.fleet, certificate.bytes).body.node).toBe(fake.id)
})

test('a second init fails and leaves the key unchanged', async () => {
  const before = await readFile(ctl.keyFile)
  const again = await ctl.run(['init'])
  expect(again).toMatchObject({ code: 5, stdout: '' })
  expect(again.stderr).toMatch(/^fleetctl: init: this daemon already belongs to fleet [0-9a-f]{12}; .*\n$/)
  expect(again.stderr).toContain('fleetctl invite --group ')
  expect(await readFile(ctl.keyFile)).toEqual(before)
})

test('invite prints a valid token with the requested TTL, class, group and tags', async () => {
  const { code, stdout, stderr } = await ctl.run([
    ...['invite', '--ttl', '1h', '--class', 'physical', '--group', 'db'],
    ...['--tag', 'rack=7', '--tag', 'role=db'],
  ])
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
  expect(stdout.trimEnd()).not.toContain('\n')
  const token = parseToken(stdout.trimEnd(), Date.now() as Millis)
  expect(token.fleet).toBe(fake.authority!.fleet)
  expect(token.bootstrap).toEqual(['/ip4/192.0.2.10/tcp/7946'])
  expect(token.invite.body).toMatchObject({ class: 'physical', group: 'db', tags: { rack: '7', role: 'db' } })
  expect(token.invite.body).not.toHaveProperty('zone')
  const left = token.invite.body.expires - Date.now()
  expect(left).toBeGreaterThan(3_500_000)
  expect(left).toBeLessThanOrEqual(3_600_000)
})

test('two invites never share a key', async () => {
  const tokens = [await ctl.json<{ token: string }>('invite'), await ctl.json<{ token: string }>('invite')]
  const keys = tokens.map(({ token }) => parseToken(token, Date.now() as Millis).key.publicKey)
  expect(new Set(keys).size).toBe(2)
})

test('invite, revoke and rollout pause fail with a key that does not belong to an operator', async () => {
  const other = `${ctl.dir}/other.key`
  await ctl.run(['key', 'new', '--key', other])
  for (const args of [['invite'], ['revoke', 'beta', '--reason', 'x'], ['rollout', 'pause']]) {
    const result = await ctl.run([...args, '--key', other])
    expect(result.code, args.join(' ')).not.toBe(0)
    expect(result.stdout).toBe('')
  }
  const invite = await ctl.run(['invite', '--key', other])
  expect(invite.code).toBe(5)
  expect(invite.stderr).toContain('is not an operator of this fleet')
  await rm(other)
})

test('members --wide prints aligned columns without colour when piped', async () => {
  const { code, stdout } = await ctl.run(['members', '--wide'])
  expect(code).toBe(0)
  const [head, ...rows] = stdout.trimEnd().split('\n')
  expect(head!.split(/ {2,}/)).toEqual('NAME STATUS ADDR CLASS ZONE GROUP HEALTH LAYERS RTT'.split(' '))
  expect(rows.map(row => row.split(/ {2,}/))).toEqual([
    ['alpha', 'alive', '192.0.2.10:7946', 'cloud', 'z1', 'web', 'passing', 'app=v1 running', '-'],
    ['beta', 'alive', '192.0.2.10:7946', 'cloud', 'z2', 'web', 'passing', 'app=v1 running', '0.6 ms'],
    ['gamma', 'alive', '192.0.2.10:7946', 'cloud', 'z1', 'web', 'passing', 'app=v1 running', '0.6 ms'],
  ])
  expect(stdout).not.toContain('\u001b')
})

test('fleetctl members shows which layer is failing if the host reports the health of each layer', async () => {
  const app = { ...member('a').layers[0]!, digest: 'a'.repeat(64) as never }
  const db = { ...app, layer: 'db' }
  fake.members = [
    member('new', {
      health: 'failing',
      layers: [
        { ...app, health: 'passing' },
        { ...db, health: 'failing' },
      ],
    }),
    member('new-waiting', { health: 'failing', layers: [{ ...app, state: 'waiting', health: 'failing' }] }),
    member('old-one', { health: 'failing', layers: [app] }),
    member('old-two', { health: 'failing', layers: [app, db] }),
  ]
  const rows = (await ctl.run(['members', '--wide'])).stdout.trimEnd().split('\n').slice(1)
  expect(rows.map(row => row.split(/ {2,}/).at(-2))).toEqual([
    'app=v1 running, db=v1 failing',
    'app=v1 waiting (failing)',
    'app=v1 failing',
    'app=v1 running, db=v1 running',
  ])
})

test('fleetctl members does not show an app or its host as failing while the app is starting', async () => {
  const app = { ...member('a').layers[0]!, digest: 'a'.repeat(64) as never }
  const starting = { ...app, state: 'starting', health: 'failing' } as const
  fake.members = [
    member('a', { health: 'failing', layers: [starting] }),
    member('b', { health: 'failing', layers: [starting, { ...app, layer: 'db', health: 'failing' }] }),
    member('old', { health: 'failing', layers: [{ ...app, state: 'starting' }] }),
  ]
  const rows = (await ctl.run(['members', '--wide'])).stdout.trimEnd().split('\n').slice(1)
  expect(rows.map(row => row.split(/ {2,}/).slice(-3, -1))).toEqual([
    ['unknown', 'app=v1 starting'],
    ['failing', 'app=v1 starting, db=v1 failing'],
    ['unknown', 'app=v1 starting'],
  ])
  expect((await ctl.run(['members', '--name', 'a'])).stdout).toMatch(/unknown +1 updating$/m)
})

test('members counts the apps of each live host by their state', async () => {
  const app = { ...member('a').layers[0]!, digest: 'a'.repeat(64) as never }
  fake.members = [
    member('a', { layers: [app, { ...app, state: 'waiting' }, { ...app, health: 'failing' }] }),
    member('b', {
      layers: [
        { ...app, state: 'verifying' },
        { ...app, state: 'empty', digest: null },
      ],
    }),
    member('c', { layers: [{ ...app, state: 'empty', digest: null, wholeHost: true }] }),
    member('d', { status: 'failed', layers: [app] }),
  ]
  const [head, ...rows] = (await ctl.run(['members'])).stdout
    .trimEnd()
    .split('\n')
    .map(row => row.split(/ {2,}/))
  expect(head).toEqual('NAME STATUS ADDR ZONE GROUP HEALTH APPS'.split(' '))
  expect(rows.map(row => row.at(-1))).toEqual(['2 running, 1 failing', '1 updating, 1 empty', '1 running', '-'])
})

test('members filters by status, name, tag, group and zone', async () => {
  fake.members = [
    member('web1', { tags: { rack: '1' } }),
    member('web2', { status: 'failed', tags: { rack: '12' } }),
    member('db1', { group: 'db', zone: 'z9' }),
  ]
  const names = async (...args: string[]): Promise<string> =>
    (await ctl.json<{ members: { name: string }[] }>('members', ...args)).members.map(({ name }) => name).join(' ')
  expect(await names('--status', 'failed')).toBe('web2')
  expect(await names('--status', 'failed', '--status', 'alive')).toBe('db1 web1 web2')
  expect(await names('--name', 'web.')).toBe('web1 web2')
  expect(await names('--name', 'web')).toBe('')
  expect(await names('--tag', 'rack=1')).toBe('web1')
  expect(await names('--tag', 'rack=1.?')).toBe('web1 web2')
  expect(await names('--group', 'db', '--zone', 'z9')).toBe('db1')
})

test('members strips terminal escape sequences sent by other nodes', async () => {
  fake.members = [
    member('beta', {
      taint: [],
      layers: [{ layer: 'app', digest: null, version: 'x:\u001b[2Jv\u202e1', state: 'running', progress: 1 }],
    }),
  ]
  const { stdout } = await ctl.run(['members'])
  expect(stdout).not.toContain('\u001b')
  expect(stdout).not.toContain('\u202e')
})

test('members --sort rtt orders by measured or estimated RTT, with unknown values last', async () => {
  fake.members = [
    member('here', { id: fake.id, rttMs: null, estimatedRttMs: null }),
    member('far', { rttMs: 90.04, estimatedRttMs: 80 }),
    member('guessed', { rttMs: null, estimatedRttMs: 12.34 }),
    member('near', { rttMs: 0.61, estimatedRttMs: 200 }),
  ]
  const order = async (...args: string[]): Promise<string[]> =>
    (await ctl.json<{ members: { name: string }[] }>('members', ...args)).members.map(({ name }) => name)
  expect(await order('--sort', 'rtt')).toEqual(['near', 'guessed', 'far', 'here'])
  expect(await order()).toEqual(['far', 'guessed', 'here', 'near'])
  const { stdout } = await ctl.run(['members', '--sort', 'rtt'])
  const lines = stdout.trimEnd().split('\n').slice(1)
  expect(lines.map(line => line.split(/ {2,}/).at(-1))).toEqual(['0.6 ms', '~12.3 ms', '90.0 ms', '-'])
})

test('rtt prints a measured or estimated RTT, and fails if a node has no network coordinate yet', async () => {
  expect((await ctl.run(['rtt', 'beta'])).stdout).toBe('beta <-> alpha: 0.6 ms (measured)\n')
  expect((await ctl.run(['rtt', 'beta', 'gamma'])).stdout).toBe('beta <-> gamma: 0.7 ms (estimated)\n')
  expect(await ctl.json('rtt', 'beta', 'gamma')).toEqual({
    from: { node: fake.members[1]!.id, name: 'beta' },
    to: { node: fake.members[2]!.id, name: 'gamma' },
    rttMs: 0.7,
    measured: false,
    estimatedRttMs: 0.7,
  })
  fake.members = [member('new', { rttMs: null, estimatedRttMs: null }), member('old')]
  const missing = await ctl.run(['rtt', 'new', 'old'])
  expect(missing).toMatchObject({ code: 1, stdout: '' })
  expect(missing.stderr).toMatch(/^fleetctl: rtt: new has no network coordinate yet/)
})

test('members --watch shows every change until it is interrupted', async () => {
  let seen = 0
  const result = await ctl.run(['--format', 'json', 'members', '--watch'], {
    onStdout: (text, kill) => {
      const lines = text.split('\n').length - 1
      if (lines === 1 && seen === 0) fake.members = [member('only')]
      if (lines >= 2) kill()
      seen = lines
    },
  })
  expect(result.code).toBe(130)
  const [, second] = result.stdout.trimEnd().split('\n')
  expect((JSON.parse(second!) as { members: { name: string }[] }).members.map(({ name }) => name)).toEqual(['only'])
})

test('"promises" exits with 1 if a promise check is failing, and "report" submits a check result', async () => {
  const fake = await ctl.claimed()
  expect(await ctl.run(['promises'])).toMatchObject({ code: 0, stdout: expect.stringMatching(/^no promises/) })
  fake.promises = [keptPromise('backup')]
  expect(await ctl.run(['promises', '--wide'])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(
      /^PROMISE {2}NODE {2}STATE +KEPT {2}LAST BROKEN .*\nbackup {3}beta {2}kept {3}99\.9 % {2}2023-11-14T22:13:20Z {2}- /,
    ),
  })
  fake.promises.push(keptPromise('orders', { nodeName: 'gamma', state: 'broken', reason: 'it answered 503' }))
  expect(await ctl.run(['promises', 'beta'])).toMatchObject({ code: 0 })
  const { code, stdout } = await ctl.run(['--format', 'json', 'promises', 'gamma'])
  expect([code, JSON.parse(stdout)]).toMatchObject([1, { promises: [{ promise: 'orders', state: 'broken' }] }])
  await ctl.json('report', 'backup')
  await ctl.json('report', 'backup', '--problem', 'no space')
  expect(fake.reports).toEqual(['backup', 'backup: no space'])
  expect(await ctl.run(['report', 'nothing'])).toMatchObject({ code: 1, stderr: expect.stringContaining('nothing') })
})

test("info prints the node's identity, and version prints the CLI and daemon versions", async () => {
  expect(await ctl.json('info')).toMatchObject({ id: fake.id, fleet: fake.authority!.fleet, group: 'web' })
  expect((await ctl.run(['info'])).stdout).toContain(fake.id)
  expect(await ctl.json('version')).toMatchObject({ fleetctl: VERSION, fleetd: '0.1.0' })
  expect((await ctl.run(['--version'])).stdout).toBe(`${VERSION}\n`)
})

test('join accepts a token or addresses and fails when no peer responds', async () => {
  const { token } = await ctl.json<{ token: string }>('invite')
  expect(await ctl.json('join', token)).toMatchObject({ fleet: fake.authority!.fleet })
  expect(await ctl.json('join', '192.0.2.1:7946')).toMatchObject({ reached: ['192.0.2.1:7946'] })
  expect((await ctl.run(['join', 'bad:1'])).code).toBe(1)
  expect((await ctl.run(['join', token, '192.0.2.1:7946'])).code).toBe(2)
  expect((await ctl.run(['join', 'fleet1.xyz'])).code).toBe(2)
})

test('leave asks the daemon to leave the fleet', async () => {
  expect((await ctl.run(['leave'])).code).toBe(0)
  expect(fake.left).toBe(true)
})

const KEPT = { keptVotes: [{ group: 'web', reason: 'too few voters responded' }] }
const MOVING = { moving: ['shop'] }

test.each([
  ['hands over its ledgers after its replicas have moved', [MOVING, { handingOff: true }, {}], 0, /stopping\n$/],
  ['cannot hand over a ledger', [KEPT], 1, /too few voters responded.*Keep the data directory/s],
  ['fails to hand over a ledger later', [MOVING, KEPT], 1, /too few voters responded.*Keep the data directory/s],
  ['stops before it reports the outcome', [MOVING], 1, /see the daemon log.*Keep the data directory/s],
])('fleetctl leave reports the outcome if the daemon %s', async (_, answers, code, text) => {
  const left = [...answers]
  fake.handlers['POST /v1/leave'] = async () => left.shift() ?? Promise.reject(new FleetError('unavailable', 'stopped'))
  expect(await ctl.run(['leave'])).toMatchObject({ code, stdout: expect.stringMatching(text) })
})

test('fleetctl leave on the last member does not suggest running a command on another member', async () => {
  fake.handlers['POST /v1/leave'] = async () => ({ keptVotes: [{ group: 'web', reason: 'alone' }], lastMember: true })
  const { code, stdout } = await ctl.run(['leave'])
  expect(code).toBe(0)
  expect(stdout).toContain('This node was the last member')
  expect(stdout).not.toContain('another member')
})

test('status prints "this device is offline" only once, however many groups there are', async () => {
  const lost = { epoch: 1, voters: [], recover: null, local: false, cutOff: true, offline: true }
  fake.handlers['GET /v1/voters'] = async () => ({ groups: ['db', 'web'].map(group => ({ ...lost, group })) })
  fake.handlers['GET /v1/apps'] = async () => ({ apps: [], unknown: ['db'] })
  const { stdout } = await ctl.run(['status'])
  expect(stdout.match(/this device is offline/g)).toHaveLength(1)
  expect(stdout).not.toMatch(/ledger|nothing is deployed/)
})

test('revoke selects a node by full name, ID or ID prefix and rejects a partial name', async () => {
  const [, beta, gamma] = fake.members
  // `revoke` must not expand "bet" to "beta": the operator could mean a node named "bet" that has just been removed
  // from the member list.
  const partly = await ctl.run(['revoke', 'bet', '--reason', 'stolen'])
  expect(partly).toMatchObject({ code: 1, stderr: expect.stringContaining('did you mean beta? Give the full name') })
  expect((await ctl.run(['revoke', 'beta', '--reason', 'stolen'])).code).toBe(0)
  expect((await ctl.run(['revoke', gamma!.id, '--reason', 'stolen'])).code).toBe(0)
  expect(fake.revoked).toEqual([beta!.id, gamma!.id])
  expect(await ctl.run(['revoke', 'nobody', '--reason', 'x'])).toMatchObject({ code: 1 })
  fake.members = [member('web-1', { id: nodeId() }), member('web-2')]
  const ambiguous = await ctl.run(['revoke', 'web', '--reason', 'x'])
  expect(ambiguous.code).toBe(6)
  expect(ambiguous.stderr).toMatch(/is ambiguous: it matches web-1 .* web-2/)
  expect(await ctl.run(['revoke', 'web-1'])).toMatchObject({ code: 2 })
})

test("revoke warns only when it revokes a group's last host", async () => {
  fake.members = [
    member('web1'),
    member('web2', { status: 'failed' }),
    member('db1', { group: 'db', status: 'failed' }),
    member('db2', { group: 'db', status: 'left' }),
  ]
  expect(await ctl.run(['revoke', 'web1', '--reason', 'fire'])).toMatchObject({ code: 0, stderr: '' })
  expect(await ctl.run(['revoke', 'db1', '--reason', 'fire'])).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^warning: group db has no hosts left.*fleetctl status --group db/),
  })
})

test("the tags command lists, sets and deletes the node's tags", async () => {
  expect((await ctl.run(['tags'])).stdout).toBe('role=web\n')
  expect(await ctl.json('tags', '--set', 'a=1', '--set', 'b=x=y', '--delete', 'role')).toEqual({
    tags: { a: '1', b: 'x=y' },
  })
  expect((await ctl.run(['tags', '--set', 'novalue'])).code).toBe(2)
  expect((await ctl.run(['tags', '--set', 'bad key=1'])).code).toBe(2)
})

test('policy show and ledger show print text and JSON', async () => {
  expect(await ctl.json('policy', 'show')).toMatchObject({ fleet: fake.authority!.fleet, policy: { version: 1 } })
  expect((await ctl.run(['policy', 'show'])).stdout).toContain(fake.authority!.policy.operators[0])
  expect(await ctl.json('ledger', 'show')).toMatchObject({ group: 'web', epoch: 2 })
  expect((await ctl.run(['ledger', 'show', 'db'])).stdout).toMatch(/group +db\n/)
})
