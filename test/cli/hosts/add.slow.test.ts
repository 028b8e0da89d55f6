import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { readContexts } from '../../../cli/connection/contexts/store.ts'
import { member } from '../../daemon/api/http/fake/index.ts'
import { isRunning, type StandInHost, standInWorld, type World } from '../connection/ssh/stand-in.ts'

let world: World
let alpha: StandInHost
let beta: StandInHost
let key: string
let deb: string
beforeEach(async () => {
  world = standInWorld()
  alpha = await world.host('alpha')
  beta = await world.host('beta')
  key = join(world.dir, 'operator.key')
  deb = world.deb('1.0.0')
})
afterEach(() => world.close())

const contexts = () => readContexts({ HOME: world.dir })
const socketOf = ({ root }: StandInHost): string => `unix:${root}/var/lib/fleetd/fleetd.sock`
const installs = (host: StandInHost): number => host.log().filter(line => line === 'dpkg install').length

const add = (args: readonly string[], env: NodeJS.ProcessEnv = {}) =>
  world.ctl(['host', 'add', '--key', key, '--package', deb, ...args], env)

/** Marks fleetd as installed on the host and creates a new fleet there, without SSH. */
async function found(host: StandInHost, keyFile = key): Promise<void> {
  writeFileSync(join(host.root, 'version'), '1.0.0')
  await world.ctl(['init', '--api', socketOf(host), '--key', keyFile])
}

function touch({ root }: StandInHost, path: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true })
  writeFileSync(join(root, path), '')
}

async function useContext(api: string): Promise<void> {
  await world.ctl(['context', 'add', 'prod', '--api', api, '--key', key])
  await world.ctl(['context', 'use', 'prod'])
}

test('creates a fleet on the first host and adds the other hosts to it', async () => {
  writeFileSync(join(beta.root, 'uid'), '1000')
  const result = await add(['root@alpha', 'admin@beta', '--group', 'web', '--zone', 'z1', '--tag', 'role=web'])
  expect(result, result.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining('2 hosts ready') })
  const { fleet } = alpha.fake.authority!
  expect(beta.fake.authority?.fleet).toBe(fleet)
  for (const host of [alpha, beta]) {
    expect(host.tokens).toMatchObject([
      { invite: { body: { once: true, group: 'web', zone: 'z1', tags: { role: 'web' } } } },
    ])
    expect(installs(host)).toBe(1)
    expect(readdirSync(host.root).filter(name => name.startsWith('fleetd-'))).toEqual([])
  }
  expect([alpha, beta].map(host => host.log().includes('sudo -n'))).toEqual([false, true])
  const saved = { api: 'ssh://root@alpha', key, fleet, fallbacks: [{ api: 'ssh://admin@beta' }] }
  expect(contexts()).toEqual({ current: 'default', contexts: { default: saved } })
  expect(world.logins().join()).not.toContain('fleet1.')
  expect(world.logins().filter(line => !line.includes('ControlMaster=no'))).toHaveLength(2)
  expect(world.pids().filter(isRunning)).toEqual([])
})

test('adding a host that is already a member recreates the fleetctl context and upgrades nothing', async () => {
  await found(alpha)
  deb = world.deb('2.0.0')
  const { code, stdout } = await add(['alpha', '--group', 'web'])
  expect(stdout).toMatch(/keeping fleetd 1\.0\.0.*is a member already/s)
  expect([code, installs(alpha), alpha.tokens.length]).toEqual([0, 0, 1])
  expect(contexts().contexts.default?.fleet).toBe(alpha.fake.authority!.fleet)
})

function giveResolver({ root }: StandInHost, script = 'echo "set-resolver $1" >>"$ROOT/log"'): void {
  mkdirSync(join(root, 'usr/share/fleetd'), { recursive: true })
  writeFileSync(join(root, 'usr/share/fleetd/set-resolver'), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
}

test('enables the DNS resolver on a new host, but not on an existing member or with --no-resolver', async () => {
  const hosts = [alpha, beta, await world.host('gamma')]
  for (const host of hosts) giveResolver(host)
  await found(alpha)
  expect([(await add(['alpha', 'beta'])).code, (await add(['gamma', '--no-resolver'])).code]).toEqual([0, 0])
  expect(hosts.map(host => host.log().includes('set-resolver on'))).toEqual([false, true, false])
})

test('adds a host with a warning if its DNS resolver cannot be set up', async () => {
  giveResolver(alpha, 'echo "port 53 is in use"; exit 1')
  expect(await add(['alpha'])).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/names under \.fleet will not resolve.*port 53 is in use/),
  })
})

test("without --group, a host may change its group, and gets the default group's secrets but not those of one that it claims", async () => {
  const plain: StandInHost = await world.host('plain', {
    'GET /v1/info': async (...call) => ({ ...(await plain.fake.handlers['GET /v1/info'](...call)), group: 'default' }),
  })
  await add(['alpha'])
  const { stderr } = await add(['plain', 'beta'])
  const invites = [plain, beta].map(({ tokens }) => tokens[0]!.invite.body)
  expect(invites.map(({ group }) => group)).toEqual([undefined, undefined])
  expect(invites.map(({ secretsOf }) => secretsOf)).toEqual(['default', undefined])
  expect(stderr).toMatch(/^warning: beta .* secrets of group web.*--allow-host/)
})

test('fails if the host is already a member of another group', async () => {
  await found(alpha)
  expect(await add(['alpha', '--group', 'db'])).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('alpha: the host is already a member, with group web, not db'),
  })
})

test.each(['fleetd_1.0.0_amd64.deb', 'renamed.deb'])(
  'does not install the package %s if the host already has that version',
  async name => {
    writeFileSync(join(alpha.root, 'version'), '1.0.0')
    deb = world.deb('1.0.0', name)
    expect([(await add(['alpha'])).code, installs(alpha)]).toEqual([0, 0])
  },
)

test('leaves a host that belongs to another fleet unchanged, and still adds the other hosts', async () => {
  await found(alpha)
  await useContext(socketOf(alpha))
  const gamma = await world.host('gamma')
  await found(gamma, join(world.dir, 'other.key'))
  deb = world.deb('2.0.0')
  const { code, stderr } = await add(['gamma', 'beta', 'down'])
  expect(stderr).toMatch(/ssh to down failed.*\n.*gamma: the host belongs to fleet \w+, not to/)
  expect([code, installs(gamma), gamma.tokens.length]).toEqual([8, 0, 1])
  expect(beta.fake.authority?.fleet).toBe(alpha.fake.authority!.fleet)
})

test("refuses to add hosts to a fleet created with another operator's key", async () => {
  await found(alpha, join(world.dir, 'other.key'))
  expect((await add(['alpha', 'beta'])).code).toBe(5)
  expect([installs(beta), contexts().current, existsSync(key)]).toEqual([0, undefined, false])
})

test('does not create a second fleet when the current context is unreachable', async () => {
  await useContext('ssh://down')
  const { code, stderr } = await add(['alpha'])
  expect(stderr).toMatch(/cannot reach the fleet of context prod.*Connection refused.*--new-fleet/)
  expect([code, installs(alpha), alpha.fake.authority]).toEqual([8, 0, undefined])
})

test('does not create a second fleet when a context is saved but not selected', async () => {
  await world.ctl(['context', 'add', 'prod', '--api', 'ssh://down'])
  expect((await add(['alpha'])).stderr).toContain('choose one with --context (prod)')
  expect(alpha.fake.authority).toBeUndefined()
})

test('--new-fleet creates a second fleet and is idempotent', async () => {
  await useContext('ssh://down')
  for (const _ of [1, 2]) expect((await add(['alpha', '--new-fleet', 'lab'])).code).toBe(0)
  expect(contexts()).toMatchObject({ current: 'lab', contexts: { prod: {}, lab: { api: 'ssh://alpha' } } })
  expect(alpha.tokens).toHaveLength(1)
})

test("--new-fleet fails if its name is already used by another fleet's context", async () => {
  await add(['alpha', '--new-fleet', 'lab'])
  const { code, stderr } = await add(['beta', '--new-fleet', 'lab'])
  expect(stderr).toContain('context lab exists already')
  expect([code, installs(beta)]).toEqual([6, 0])
})

test.each([[['beta']], [['beta', 'alpha']]])(
  'adding the hosts %j fails on every attempt until the new host can reach the fleet',
  async hosts => {
    await add(['alpha'])
    world.cutOff.add(beta.fake)
    for (const _ of [1, 2])
      expect(await add(hosts)).toMatchObject({ code: 8, stderr: expect.stringContaining('beta: ') })
    world.cutOff.clear()
    expect((await add(hosts)).code).toBe(0)
  },
)

test("connects through another member when the context's host is down", async () => {
  const [gamma, delta] = [await world.host('gamma'), await world.host('delta')]
  await add(['alpha', 'beta', 'gamma'])
  for (const name of ['beta', 'gamma']) await world.ctl(['context', 'rm-host', 'default', '--api', `ssh://${name}`])
  rmSync(alpha.root, { recursive: true })
  world.cutOff.add(beta.fake)
  expect((await add(['beta', 'delta'])).stderr).toContain('cannot reach the fleet of context default')
  expect((await add(['gamma', 'delta'])).code).toBe(0)
  expect(delta.fake.authority?.fleet).toBe(gamma.fake.authority!.fleet)
})

test("adds each new member to the context once, also while the context's first host is down", async () => {
  await world.host('gamma')
  await add(['alpha', 'beta'])
  rmSync(alpha.root, { recursive: true })
  expect((await add(['gamma', 'down'])).stderr).toContain('ssh to down failed')
  expect((await add(['beta', 'gamma'])).code).toBe(0)
  expect(contexts().contexts.default?.fallbacks).toEqual([{ api: 'ssh://beta' }, { api: 'ssh://gamma' }])
})

test('adds a reinstalled host through another member if the fleetctl context points to that host', async () => {
  await world.host('gamma')
  await add(['alpha', 'beta', 'gamma'])
  for (const hosts of [['alpha', 'beta'], ['alpha']]) {
    alpha.fake.authority = undefined
    expect((await add(hosts)).code).toBe(0)
    expect(alpha.fake.authority).toMatchObject({ fleet: beta.fake.authority!.fleet })
  }
})

test('refuses to add a host while any member runs fleetd 0.1', async () => {
  const old = await world.host('old', { 'GET /v1/members': () => ({ members: [member('legacy', { features: [] })] }) })
  await found(old)
  const { code, stderr } = await add(['old', 'beta'])
  expect(stderr).toContain('fleetd 0.1 does not enforce one-time invites, and is still running on legacy')
  expect([code, installs(beta)]).toEqual([5, 0])
})

test('reinstalls a daemon that fails to start, unless the host has already joined a fleet', async () => {
  for (const host of [alpha, beta]) writeFileSync(join(host.root, 'version'), '0.0.1')
  touch(beta, 'var/lib/fleetd/state/fleet')
  expect((await add(['alpha'])).code).toBe(0)
  expect((await add(['beta'])).stderr).toContain('on beta: Job for fleetd.service failed')
  expect([alpha, beta].map(installs)).toEqual([1, 0])
})

test('rejects a host that runs fleetd from a custom systemd unit, and installs nothing', async () => {
  touch(alpha, 'etc/systemd/system/fleetd.service')
  expect((await add(['alpha'])).stderr).toContain('runs a fleetd that is not from the package')
  expect(installs(alpha)).toBe(0)
})

test('does not trigger a Node.js warning when SSH logins are queued', async () => {
  const warnings: Error[] = []
  const onWarning = (warning: Error) => warnings.push(warning)
  process.on('warning', onWarning)
  onTestFinished(() => void process.off('warning', onWarning))
  const names = Array.from({ length: 9 }, (_, at) => `web${at}`)
  for (const name of names) await world.host(name)
  expect((await add(names)).stdout).toContain('9 hosts ready')
  expect(warnings).toEqual([])
})

test('does not create a fleet if any of the hosts to add is unreachable', async () => {
  expect((await add(['alpha', 'down'])).stderr).toContain('no fleet was created')
  expect([installs(alpha), existsSync(key)]).toEqual([0, false])
})

test("does not add the operator's workstation to the new fleet", async () => {
  expect((await add(['alpha'], { FLEETD_DATA_DIR: join(beta.root, 'var/lib/fleetd') })).code).toBe(0)
  expect([alpha.fake.authority === undefined, beta.fake.authority]).toEqual([false, undefined])
})

test("a failed installation shows dpkg's error, and the next run completes it", async () => {
  writeFileSync(join(alpha.root, 'full'), '')
  expect((await add(['alpha'])).stderr).toContain('on alpha: dpkg: error: No space left on device')
  rmSync(join(alpha.root, 'full'))
  expect((await add(['alpha'])).code).toBe(0)
})

test('--name writes a systemd drop-in and restarts the daemon', async () => {
  await add(['alpha', '--name', 'web-1'])
  const dropIn = join(alpha.root, 'etc/systemd/system/fleetd.service.d/name.conf')
  expect(readFileSync(dropIn, 'utf8')).toBe('[Service]\nEnvironment=FLEETD_NAME=web-1\n')
  expect(alpha.log()).toContain('systemctl restart')
})

test('says which package the host needs if the given one is for another architecture', async () => {
  deb = world.deb('1.0.0', 'fleetd_1.0.0_arm64.deb')
  expect((await add(['alpha'])).stderr).toMatch(/needs a Debian package for amd64.*omit that flag/)
})

test('finds the fleetd Debian package in the current directory', async () => {
  const before = process.cwd()
  onTestFinished(() => process.chdir(before))
  process.chdir(world.dir)
  expect((await world.ctl(['host', 'add', 'alpha', '--key', key])).stdout).toContain(
    'installing fleetd_1.0.0_amd64.deb',
  )
})

test.each<[string, (root: string) => void, string]>([
  ['without systemd', root => rmSync(join(root, 'run'), { recursive: true }), 'does not run systemd'],
  ['with musl', root => rmSync(join(root, 'libc')), 'does not use glibc'],
  ['with an old glibc', root => writeFileSync(join(root, 'libc'), 'glibc 2.26'), 'has glibc 2.26, and Node needs 2.28'],
])('refuses a host %s before anything changes', async (_, change, reason) => {
  change(alpha.root)
  expect((await add(['alpha'])).stderr).toContain(`on alpha: the host ${reason}`)
  expect([alpha.log(), existsSync(key)]).toEqual([[], false])
})

test.each([
  [['alpha', 'beta', '--name', 'one'], '--name is for one host'],
  [['alpha', '--group', 'a b'], 'group: expected letters'],
  [['alpha', '--name', 'a\nb'], 'name: expected letters'],
  [['alpha', '--package', import.meta.filename], 'it is not a Debian package'],
  [['alpha', '--new-fleet', 'local'], 'choose another name'],
  [['root@-v'], 'cannot begin with "-"'],
])('rejects invalid arguments before any SSH login (%#)', async (args, message) => {
  expect(await add(args)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
  expect(world.logins()).toEqual([])
})
