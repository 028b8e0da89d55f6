import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { getJson, membersAt } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { dataOf, succeeds } from '../data/support.ts'
import { deploy, expectExit, PATIENT, untilAlive, webFleet, writeFiles } from '../deploy/fleet.ts'
import { POLL, running, startsOf } from './support.ts'

// The tests follow the same apps, in order.
let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let port: number
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
  port = await freePort()
})
afterAll(() => box?.close())

const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
const view = async (app: string) => (await getJson<{ apps: AppView[] }>(hosts[0], `/v1/apps?app=${app}`)).apps[0]!
const broken = () => join(box.dir, 'broken')
const linesOf = (app: string, file: string): string[] =>
  hosts
    .map(host => dataOf(host, app, file))
    .flatMap(path => (existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n') : []))

/** Deploys a program that exits at once while the file `broken` exists. */
async function release(name: string, version: string, { run = {}, ...file }: Record<string, object | string> = {}) {
  const command = `test ! -e ${broken()} || exit 1; echo "$$ ${version}" >>"$FLEET_DATA/starts"; echo up ${version}; exec sleep 3600`
  const directory = writeFiles(join(box.dir, `${name}-${version}`), { version })
  expectExit(
    await deploy(hosts[0], directory, { name, run: { command, ...(run as object) }, ...file }, '--version', version),
    0,
  )
}

const shop = (version: string) =>
  release('shop', version, {
    run: { services: { shop: { port, drain: '100ms' } } },
    preDeploy: 'echo ran >>"$FLEET_DATA/migrations"',
    rollout: { ...PATIENT, minHealthy: '1s', maxUnavailable: 2 },
  })

const offered = async () => (await membersAt(hosts[0])).flatMap(({ services = [] }) => services.map(({ name }) => name))

test('stop ends the program on every host, and the app shows as stopped and not as failing', async () => {
  await shop('v1')
  await shop('v2')
  await expect.poll(offered, POLL).toEqual(['shop', 'shop', 'shop'])

  expect(await ctl('stop', 'shop')).toMatch(
    /^stopping shop:v2 on 3 hosts of group web\n.*shop is stopped on 3 hosts\n$/s,
  )
  expect(running(hosts, 'shop')).toEqual([])
  await expect.poll(offered, POLL).toEqual([])
  const app = await view('shop')
  expect(app).toMatchObject({ stopped: { version: 'shop:v2' }, earlier: [{ version: 'shop:v1' }] })
  expect(app.problems ?? []).toEqual([])
  expect(await ctl('status', 'shop')).toMatch(/\bstopped\b/)
  expect((await ctl('ps', 'shop')).match(/ stopped\b/g)).toHaveLength(3)
  expect((await hosts[0].ctl('doctor')).stdout).not.toMatch(/shop/)
  expect(await ctl('stop', 'shop')).toBe('shop is already stopped; nothing to do\n')
})

test('a stopped app keeps its logs and takes one-off commands, but no restart', async () => {
  expect(await ctl('logs', 'shop')).toContain('up v2')
  expect(await ctl('run', 'shop', '--', 'sh', '-c', 'cat version; wc -l <"$FLEET_DATA/starts"')).toBe('v22\n')
  const refused = await hosts[0].ctl('restart', 'shop')
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringContaining('start it with "fleetctl start shop"') })
})

test.runIf(FULL)('a stopped app starts no jobs, and is not said to have missed any', async () => {
  const tick = { schedule: '*/5 * * * * *', command: 'echo ran >>"$FLEET_DATA/ticks"' }
  for (const name of ['cron', 'clock']) await release(name, 'v1', { jobs: { tick }, placement: { hosts: ['n0'] } })
  const untilTicks = async (app: string, more: number) => {
    const wanted = linesOf(app, 'ticks').length + more
    await expect.poll(() => linesOf(app, 'ticks').length, POLL).toBeGreaterThanOrEqual(wanted)
  }
  await ctl('stop', 'cron')
  await untilTicks('clock', 1)
  const ticks = linesOf('cron', 'ticks')
  await untilTicks('clock', 2)
  expect(linesOf('cron', 'ticks')).toEqual(ticks)
  await ctl('start', 'cron')
  await untilTicks('cron', 1)
  expect((await view('cron')).problems ?? []).toEqual([])
  for (const name of ['cron', 'clock']) await ctl('undeploy', name)
})

test('a start that fails leaves the app stopped, and does not deny its release', async () => {
  writeFileSync(broken(), '')
  const failed = await hosts[0].ctl('start', 'shop')
  rmSync(broken())
  expect(failed).toMatchObject({ code: 3, stderr: expect.stringContaining('shop stays stopped') })
  const { digest } = (await view('shop')).stopped!
  const draft = await getJson<{ denied: string[] }>(hosts[0], `/v1/rollouts/web/draft?layer=shop&image=${digest}`)
  expect(draft.denied).toEqual([])
})

test('start runs the same release without preDeploy, and rollback goes to the one before it', async () => {
  expect(await ctl('start', 'shop')).toMatch(/shop:v2 runs on 3 hosts\n$/)
  expect(running(hosts, 'shop')).toEqual(['v2', 'v2', 'v2'])
  expect(linesOf('shop', 'migrations')).toHaveLength(2)
  await expect.poll(offered, POLL).toEqual(['shop', 'shop', 'shop'])
  expect((await view('shop')).pace).toMatchObject({ maxUnavailable: 2, minHealthy: 1000 })
  expect(await ctl('start', 'shop')).toBe('shop is not stopped; nothing to do\n')
  await ctl('rollback', 'shop')
  expect(running(hosts, 'shop')).toEqual(['v1', 'v1', 'v1'])
})

test('a host that was offline stops the app when it returns, and one that restarts leaves it stopped', async () => {
  await release('pair', 'v1', { placement: { hosts: ['n1', 'n2'] } })
  hosts[2]!.kill('SIGKILL')
  await untilAlive(hosts[0], 2)
  // One of its two hosts is down already, which would hold up a deploy.
  expect(await hosts[0].ctl('stop', 'pair')).toMatchObject({ code: 0, stderr: expect.not.stringContaining('budget') })
  await ctl('stop', 'shop')
  expect(running(hosts, 'pair')).toEqual(['v1'])
  expect((await view('pair')).problems ?? []).toEqual([])
  hosts[2] = await hosts[2]!.restart()
  await expect.poll(() => [running(hosts, 'pair'), running(hosts, 'shop')], POLL).toEqual([[], []])

  const starts = startsOf(hosts[1]!, 'pair')
  hosts[1] = await hosts[1]!.restart()
  await untilAlive(hosts[0], 3)
  await expect.poll(async () => (await view('pair')).healthy, POLL).toBe(2)
  expect(startsOf(hosts[1], 'pair')).toEqual(starts)
  expect((await view('pair')).data?.hosts.toSorted()).toEqual(['n1', 'n2'])
})

test.runIf(FULL)('both hosts of a stopped app can be drained at once', async () => {
  await release('left', 'v1', { placement: { hosts: ['n1'] } })
  await release('right', 'v1', { placement: { hosts: ['n2'] } })
  for (const verb of ['drain', 'undrain'])
    for (const name of ['n1', 'n2'])
      await ctl('node', verb, name, ...(verb === 'drain' ? ['--reason', 'new disks'] : []))
})

test.runIf(FULL)('a stopped app does not fail over, but starts on another host if its own is lost', async () => {
  const placement = { replicas: 1, hosts: ['n1', 'n2'], failover: '2s' }
  const hostsOf = async (app: string) => (await view(app)).hosts.map(({ name }) => name)
  await release('idle', 'v1', { placement })
  await release('witness', 'v1', { placement })
  await ctl('stop', 'idle')
  const [name] = await hostsOf('witness')
  await ctl('move', 'idle', '--to', name!)
  const at = hosts.findIndex(host => host.name === name)
  hosts[at]!.kill('SIGKILL')
  await expect.poll(() => running(hosts.toSpliced(at, 1), 'witness'), POLL).toEqual(['v1'])
  expect([await hostsOf('idle'), running(hosts, 'idle')]).toEqual([[name], []])

  await ctl('start', 'idle')
  expect(running(hosts.toSpliced(at, 1), 'idle')).toEqual(['v1'])
  hosts[at] = await hosts[at]!.restart()
  await untilAlive(hosts[0], 3)
})

test.runIf(FULL)('another app may take the port of a stopped one, which then cannot start', async () => {
  const command = `exec ${process.execPath} -e 'net.createServer().listen(process.env.PORT)'`
  const run = { command, env: { PORT: `${port}` }, checks: [{ tcp: `127.0.0.1:${port}`, interval: '500ms' }] }
  const listens = { run, placement: { hosts: ['n0'] } }
  await release('old', 'v1', listens)
  await ctl('stop', 'old')
  await release('new', 'v1', listens)
  expect(await hosts[0].ctl('start', 'old')).toMatchObject({ code: 5, stderr: expect.stringContaining(`port ${port}`) })
})

test.runIf(FULL)('deploy and rollback start a stopped app, and undeploy removes it', async () => {
  await release('pair', 'v1', { placement: { hosts: ['n1', 'n2'] } })
  expect(running(hosts, 'pair')).toEqual(['v1', 'v1'])
  await ctl('rollback', 'shop')
  expect(running(hosts, 'shop')).toEqual(['v2', 'v2', 'v2'])
  expect(await ctl('undeploy', 'old')).toContain('old was removed from 1 host')
})
