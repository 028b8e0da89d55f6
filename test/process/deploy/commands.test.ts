import { chmodSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import {
  addressOf,
  bodyAt,
  deploy,
  expectExit,
  httpCheck,
  IMPATIENT,
  PATIENT,
  untilAlive,
  webFleet,
  writeFiles,
} from './fleet.ts'

const SERVER = `
require('node:http')
  .createServer((request, response) => response.end(request.url === '/pid' ? String(process.pid) : process.env.TEXT))
  .listen(process.env.PORT, process.env.FLEET_ADDRESS)
`

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  process.env.TOKEN_OF_THE_DAEMON = 'not for programs'
  hosts = await webFleet(box, 2, at => ({ flags: ['--tag', `role=r${at}`] }))
})
afterAll(() => box.close())

async function appNamed(name: string) {
  const port = await freePort()
  const directory = writeFiles(join(box.dir, 'apps', name), { 'server.js': SERVER, 'package.json': '{}' })
  return {
    port,
    directory,
    deploy: (TEXT: string, { run = {}, ...more }: Record<string, object | string> = {}, ...flags: string[]) => {
      const settings = {
        command: 'node server.js',
        env: { TEXT, PORT: port },
        checks: [httpCheck(port)],
        ...(run as object),
      }
      return deploy(hosts[0], directory, { name, run: settings, ...more }, ...flags)
    },
    answers: (path = '/') => Promise.all(hosts.map((_, at) => bodyAt(at, port, path))),
    status: async () => (await hosts[1]!.json<{ apps: AppView[] }>('status', name)).apps[0]!,
  }
}

const generation = async () => (await hosts[0].json<{ generation: number }>('rollout', 'status')).generation

test('an env-only change creates a release that transfers no content and can be rolled back', async () => {
  const app = await appNamed('env')
  const first = await app.deploy('one on ${FLEET_NODE_NAME} as ${FLEET_TAG_ROLE}', {}, '--version', 'v1')
  expectExit(first, 0)
  expect(first.stdout.match(/^n1: .*/gm)).toEqual(['n1: starting', 'n1: healthy'])
  expect(first.stdout).toMatch(/\nenv:v1 runs on 2 hosts\n$/)
  expect(first.stdout).not.toMatch(/generation|permit/)
  const stages = (await hosts[0].ctl('rollout', 'status', '--app', 'env', '--watch')).stdout
    .split('\n')
    .filter(line => /^n1: [a-z ]+$/.test(line))
  expect(stages).toEqual(
    ['fetching', 'unpacking', 'waiting for a permit', 'draining', 'starting', 'checking', 'done'].map(
      each => `n1: ${each}`,
    ),
  )
  expect(await app.answers()).toEqual(['one on n0 as r0', 'one on n1 as r1'])

  const before = await generation()
  expect((await hosts[0].ctl('deploy', app.directory)).stdout).toContain('env:v1 already runs in group web')
  const dry = await app.deploy('two', {}, '--dry-run')
  expect(dry.stdout).toContain('files: unchanged')
  expect(dry.stdout).toMatch(/~ run.env.TEXT: "one .*" -> "two"/)
  const taken = await app.deploy('two', {}, '--version', 'v1')
  expectExit(taken, 6)
  expect(taken.stderr).toContain('env:v1 already exists with different files or settings')
  expect(await generation()).toBe(before)

  expectExit(await app.deploy('two', {}, '--version', 'v2'), 0)
  expect(await app.answers()).toEqual(['two', 'two'])
  expectExit(await hosts[1]!.ctl('restart', 'env'), 0)
  expectExit(await hosts[1]!.ctl('rollback', 'env'), 0)
  expect(await app.answers()).toEqual(['one on n0 as r0', 'one on n1 as r1'])
  expect((await hosts[0].ctl('rollback', 'env', '--to', 'v9')).stderr).toContain('choose one of: v1, v2')
  expectExit(await hosts[0].ctl('rollback', 'env', '--to', 'v2'), 0)
  expect(await app.status()).toMatchObject({ target: { version: 'env:v2' }, onTarget: 2, healthy: 2 })
})

test.runIf(FULL)(
  'a failed deploy prints its cause once and confirms that the previous release is healthy',
  async () => {
    const app = await appNamed('reported')
    expectExit(await app.deploy('up', {}, '--version', 'v1'), 0)
    // Use a longer deadline, because the same deadline applies to the previous release becoming healthy again.
    const rollout = { ...IMPATIENT, deadline: '10s' }
    const failed = await app.deploy('', { run: { command: 'echo no database; exit 7' }, rollout })
    expectExit(failed, 3)
    expect((failed.stdout + failed.stderr).match(/not healthy within/g), failed.stderr).toHaveLength(1)
    expect(failed.stderr).toMatch(/was rolled back\nreported:v1 is back and healthy on 2 hosts\n$/)
  },
)

test('scaling down does not restart the remaining replica', async () => {
  const app = await appNamed('scaled')
  expectExit(await app.deploy('up'), 0)
  const pid = await bodyAt(0, app.port, '/pid')
  expect((await hosts[0].ctl('scale', 'scaled', '1', '--dry-run')).stdout).toMatch(/^stops on: n[01]$/m)
  expectExit(await hosts[0].ctl('scale', 'scaled', '2'), 0)
  expect((await hosts[0].ctl('scale', 'scaled', '2')).stdout).toContain('nothing to do')

  const file = { placement: { replicas: 1, hosts: ['n0'] } }
  expect((await app.deploy('up', file, '--dry-run')).stdout).toContain('stops on: n1')
  const moved = await app.deploy('up', file)
  expectExit(moved, 0)
  expect(moved.stdout).toContain('placement: 1 replica among n0, failover after 1m\nscaled will be stopped on n1 ')
  await eventually('ps to list only n0', async () =>
    /^APP.*\nscaled +web +n0 .*\n$/.test((await hosts[0].ctl('ps', 'scaled')).stdout),
  )
  expect((await app.deploy('up', file)).stdout).toContain('nothing to do')
  expect(await bodyAt(0, app.port, '/pid')).toBe(pid)
})

test.runIf(FULL)(
  'deploy, status and doctor warn that an app still runs on a host excluded by rollout.select',
  async () => {
    const app = await appNamed('narrowed')
    expectExit(await app.deploy('up'), 0)
    const warning = /narrowed still runs on n1.*"placement"/s
    expect((await app.deploy('up', { rollout: { ...PATIENT, select: { role: 'r0' } } })).stderr).toMatch(warning)
    for (const command of ['status', 'doctor']) expect((await hosts[0].ctl(command)).stdout).toMatch(warning)
  },
)

test("restart replaces the app's process on every host, or on one host with --node", async () => {
  const app = await appNamed('restarted')
  expectExit(await app.deploy('up'), 0)
  const first = await app.answers('/pid')
  expectExit(await hosts[0].ctl('restart', 'restarted', '--node', 'n1'), 0)
  const second = await app.answers('/pid')
  expect(second.map((pid, at) => pid === first[at])).toEqual([true, false])
  expectExit(await hosts[0].ctl('restart', 'restarted'), 0)
  expect((await app.answers('/pid')).filter(pid => second.includes(pid))).toEqual([])
})

test('rollback undoes a rollout that is in progress', async () => {
  const app = await appNamed('undone')
  expectExit(await app.deploy('old'), 0)
  expectExit(await app.deploy('new', { rollout: { ...PATIENT, canary: 1, soak: '1h' } }, '--detach'), 0)
  await eventually('the canary to soak', async () => (await app.status()).rollout?.phase === 'soaking')
  expectExit(await hosts[0].ctl('rollback', 'undone'), 0)
  expect(await app.answers()).toEqual(['old', 'old'])
})

test('undeploy stops an app and keeps its data until it is purged', async () => {
  const app = await appNamed('removed')
  const run = { command: 'echo start >> $FLEET_DATA/starts; exec node server.js' }
  const starts = join(hosts[1]!.dir, 'data/removed/starts')
  expectExit(await app.deploy('up', { run }), 0)
  expectExit(await hosts[0].ctl('undeploy', 'removed'), 0)
  await expect(bodyAt(0, app.port)).rejects.toThrow()
  await expect(bodyAt(1, app.port)).rejects.toThrow()
  await eventually('it to be unlisted', async () => !(await hosts[0].ctl('status')).stdout.includes('removed'))

  expectExit(await app.deploy('up', { run }), 0)
  expect(readFileSync(starts, 'utf8')).toBe('start\nstart\n')
  expectExit(await hosts[0].ctl('undeploy', 'removed'), 0)
  expectExit(await hosts[0].ctl('undeploy', 'removed', '--purge'), 0)
  await eventually('its data to be deleted', () => !existsSync(starts))
})

test('stops an app whose first release crash-loops, without blocking other apps', async () => {
  const crashing = await appNamed('crashing')
  // Use a longer deadline, because the undeploy at the end of this test inherits it.
  const rollout = { ...IMPATIENT, deadline: '6s' }
  const failed = await crashing.deploy('', { run: { command: 'echo no database; exit 7' }, rollout })
  expectExit(failed, 1)
  expect(failed.stderr).toMatch(/^n[01] failed: .*\n {2}\| no database$/m)
  expect(failed.stderr).toContain('so crashing is stopped')
  expect(await crashing.status()).toMatchObject({
    healthy: 0,
    rollout: { phase: 'aborted', reason: expect.stringMatching(/^n[01] failed: /) },
  })
  await eventually('it to stop', async () => (await crashing.status()).hosts.every(({ digest }) => digest === null))

  const good = await appNamed('good')
  expectExit(await good.deploy('fine', { rollout: { ...PATIENT, deadline: '20s' } }), 0)
  expect(await good.status()).toMatchObject({ healthy: 2 })
  expectExit(await hosts[0].ctl('undeploy', 'crashing'), 0)
})

test('a release whose drain hook is broken can be replaced with --force', async () => {
  const app = await appNamed('hooked')
  expectExit(await app.deploy('one', { run: { hooks: { drain: 'exit 1' } } }), 0)
  expectExit(await app.deploy('two', {}, '--force'), 0)
  expect(await app.answers()).toEqual(['two', 'two'])
})

test.skipIf(lacks('root'))(
  "runs programs and checks as nobody, without access to the daemon's files or environment",
  async () => {
    const app = await appNamed('confined')
    writeFiles(app.directory, { 'tls.key': 'private' })
    chmodSync(join(app.directory, 'tls.key'), 0o600)
    const daemon = hosts[0].dir
    const survey = `{
    id -un; cat tls.key; echo; stat -c %a tls.key; echo "token: $TOKEN_OF_THE_DAEMON"; grep NoNewPrivs /proc/self/status
    for name in node.key state/epoch db/CURRENT api.sock fleetd.pid audit packs events evidence layers/confined/settings.json
    do test -r ${daemon}/$name -o -w ${daemon}/$name && echo "open: $name"; done
    touch server.js new 2>/dev/null && echo "the slot is writable"
    touch var/cache/entry && echo "scratch works"
  } > $FLEET_DATA/$WHO`
    const run = {
      command: `WHO=program; ${survey}; exec node server.js`,
      writable: ['var/cache'],
      checks: [{ exec: `test -s $FLEET_DATA/check || { WHO=check; ${survey}; }`, timeout: '10s' }],
    }
    expectExit(await app.deploy('up', { run }), 0)
    for (const who of ['program', 'check'])
      expect(readFileSync(join(daemon, 'data/confined', who), 'utf8')).toBe(
        'nobody\nprivate\n400\ntoken: \nNoNewPrivs:\t1\nscratch works\n',
      )
  },
)

test.skipIf(lacks('root')).each([
  [{ run: { user: 'nosuchuser' } }, 'n0, n1: there is no user nosuchuser on this host'],
  [{ run: { user: 'root' } }, 'does not let releases run as root'],
  [{ run: { user: 'nobody:0' } }, 'does not let releases run as nobody:0'],
  [{ run: { env: { A: '${FLEET_TAG_RACK}' } } }, 'this host has no such tag'],
  [{ run: { secrets: ['MISSING'] } }, 'group web has no secret MISSING'],
  [{ group: 'wbe' }, 'no host is in group wbe; set "group" or --group to one of: web'],
  [{ source: './dist' }, 'build the source first'],
  [{ rollout: { select: { role: 'db' } } }, 'rollout.select matches no host'],
])('rejects a deploy file with %j before uploading anything', async (file, message) => {
  // Wait until no image is marked busy, because a background drift scan can set that mark at any time.
  const state = () =>
    eventually('no image to be busy', async () => {
      const list = await hosts[0].json('image', 'list')
      return list.images.every(({ kept }) => !kept.includes('busy')) && [await generation(), list]
    })
  const before = await state()
  const { code, stderr } = await (await appNamed('refused')).deploy('', file)
  expect(code).not.toBe(0)
  expect(stderr).toContain(message)
  expect(await state()).toEqual(before)
})

test.runIf(FULL)('a host that joins later runs the releases that select it', async () => {
  const everywhere = await appNamed('everywhere')
  const selected = await appNamed('selected')
  expectExit(await everywhere.deploy('all'), 0)
  expectExit(await selected.deploy('some', { rollout: { ...PATIENT, select: { role: 'r0' } } }), 0)

  const { token } = await hosts[0].json<{ token: string }>('invite')
  const listen = [`${addressOf(2)}:${await freePort()}`]
  const late = await box.start({ name: 'late', group: 'web', join: [token], listen, flags: ['--tag', 'role=r2'] })
  await eventually('the late host to serve', async () => (await bodyAt(2, everywhere.port)) === 'all', { seconds: 60 })
  expect((await selected.status()).hosts.map(({ name }) => name)).toEqual(['n0'])
  expect(existsSync(join(late.dir, 'layers/selected'))).toBe(false)

  const pid = await bodyAt(2, everywhere.port, '/pid')
  late.kill('SIGKILL')
  await late.exited()
  process.kill(Number(pid), 'SIGKILL')
  const back = await late.restart()
  await eventually('it to serve again', async () => (await bodyAt(2, everywhere.port, '/pid')) !== pid)

  await back.restart({ flags: ['--no-releases'] })
  await expect(bodyAt(2, everywhere.port)).rejects.toThrow()
  await untilAlive(hosts[0], 3)
  const refused = await everywhere.deploy('newer')
  expectExit(refused, 5)
  expect(refused.stderr).toContain('late: the host has releases turned off')
})
