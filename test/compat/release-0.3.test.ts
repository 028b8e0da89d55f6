import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pLimit from 'p-limit'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { stringify } from 'yaml'
import type { AppView, ImageList, JobRunView, JobView, LedgerView } from '../../protocol/index.ts'
import { expectExit, PATIENT, untilAlive, writeFiles } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson, membersAt } from '../support/http.ts'
import { terminate, votersBecome } from '../support/voters.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { isGarbled, isRunning, metricNames, type Operator, operator } from './support.ts'

// Starts three voters on fleetd 0.3 and deploys three apps. The database's host is upgraded first, and the other hosts
// at the end. The tests run in order.

vi.setConfig({ hookTimeout: 400_000 })

const POLL = { timeout: 90_000, interval: 200 }
const SECRET = 'hunter2hunter2'
const IS_ROOT = process.getuid?.() === 0
const NOBODY = 65_534
const DB_USER = 60_001
const WORKER_USER = IS_ROOT ? { user: 60_002 } : {}

/** Appends to a file that only its owner can read or write, so the program fails if it gets another user. */
const KEEPS_DATA = 'umask 077; echo "$$ $(id -u) $(cat version) $PASSWORD" >> "$FLEET_DATA/starts" && exec sleep 3600'
const JOBS = {
  report: { command: 'echo reporting', schedule: '*/5 * * * * *' },
  misleading: { command: 'true', schedule: '0 0 3 * * * 2020', timezone: 'BST' },
}

const APPS = {
  db: {
    run: { command: KEEPS_DATA, secrets: ['PASSWORD'], ...(IS_ROOT && { user: DB_USER }) },
    placement: { replicas: 1 },
    preDeploy: 'echo migrating',
    jobs: JOBS,
  },
  /** A deployer's app. It names no user. app-users.test.ts covers one that shares `nobody` with another app. */
  blog: { run: { command: KEEPS_DATA } },
  worker: {
    run: { command: 'exec sleep 3600', ...WORKER_USER },
    placement: { replicas: 2, failover: '1s' },
    jobs: JOBS,
  },
}
type App = keyof typeof APPS

let box: Sandbox
/** The first host has the database. */
let hosts: [Daemon, Daemon, Daemon]
let before: { state: object; metrics: string[]; starts: object }

const oldCtl = (daemon: Daemon, key?: string): Operator => operator(V0_3.fleetctl, box, daemon, key)
const newCtl = (daemon: Daemon, key?: string): Operator => operator(FLEETCTL, box, daemon, key)
const deployerKey = (): string => join(box.dir, 'ci.key')
const succeeds = async (ctl: Operator, ...args: string[]): Promise<void> => expectExit(await ctl.run(...args), 0)

function deployOf(name: App, version: string, changes: object = {}): string[] {
  const file = {
    name,
    group: 'web',
    source: '.',
    rollout: { ...PATIENT, maxUnavailable: 2 },
    ...APPS[name],
    ...changes,
  }
  const directory = writeFiles(join(box.dir, `${name}-${version}`), { version, 'deploy.yaml': stringify(file) })
  return ['deploy', directory, '--version', version]
}

const startsFile = ({ dir }: Daemon, app: App): string => join(dir, 'data', app, 'starts')

/** Returns every start of an app on a host, oldest first. */
function startsOf(host: Daemon, app: App) {
  const text = existsSync(startsFile(host, app)) ? readFileSync(startsFile(host, app), 'utf8') : ''
  return [...text.matchAll(/^(\d+) (\d+) (\S+) (.*)$/gm)].map(([, pid, uid, version, secret]) => ({
    pid: Number(pid),
    uid: Number(uid),
    version,
    secret,
  }))
}

/** Checks that these versions have all started on one copy of the data, as the user that 0.3 gave to the app. */
function expectStarts(host: Daemon, app: 'db' | 'blog', versions: readonly string[]): void {
  const uid = IS_ROOT ? { db: DB_USER, blog: NOBODY }[app] : process.getuid?.()
  const starts = startsOf(host, app)
  expect(starts).toMatchObject(versions.map(version => ({ version, uid, secret: app === 'db' ? SECRET : '' })))
  expect(starts.filter(({ pid }) => isRunning(pid))).toEqual(starts.slice(-1))
  expect(statSync(startsFile(host, app)).uid).toBe(uid)
}

/** Waits until `via` sees exactly `count` live hosts run a version of an app, and returns their names. */
async function runsOn(via: Daemon, app: App, version: string, count: number): Promise<string[]> {
  let view: AppView | undefined
  const look = async (): Promise<string[] | false> => {
    view = (await getJson<{ apps: AppView[] }>(via, `/v1/apps?app=${app}`)).apps[0]!
    const live = view.hosts.filter(({ reachable }) => reachable)
    const isSettled = live.every(host => host.version === `${app}:${version}` && host.problem === null)
    return isSettled && live.length === count && live.map(({ name }) => name).sort()
  }
  return eventually(`${app}:${version} on ${count} hosts`, look, { seconds: 90, everyMs: 200, seen: () => view })
}

const jobsOf = async (via: Daemon, app: App): Promise<JobView[]> =>
  (await getJson<{ jobs: JobView[] }>(via, `/v1/jobs/web/${app}`)).jobs

/** Waits until the app's scheduled job has started and succeeded once more. */
function nextRun(via: Daemon, app: App): Promise<JobRunView> {
  const now = Date.now()
  const look = async (): Promise<JobRunView | undefined> =>
    (await jobsOf(via, app))
      .find(({ job }) => job === 'report')
      ?.runs.find(({ since, end }) => since > now && end?.outcome === 'exited' && end.code === 0)
  return eventually(`a run of ${app}'s job`, look, { seconds: 90, everyMs: 300 })
}

/** Reads what a daemon has stored, except for the runs of scheduled jobs, which change all the time. */
async function storedState(host: Daemon): Promise<object> {
  const { generation, plan, targets, voters } = await eventually('the ledger', () =>
    getJson<LedgerView>(host, '/v1/ledger/web'),
  )
  const { images } = await getJson<ImageList>(host, '/v1/images')
  const { apps } = await getJson<{ apps: AppView[] }>(host, '/v1/apps')
  const { secrets } = await oldCtl(host).json<{ secrets: { name: string; version: string }[] }>('secret', 'list')
  return {
    policy: await getJson(host, '/v1/policy'),
    secrets: secrets.map(({ name, version }) => ({ name, version })),
    images: images.map(({ digest }) => digest).sort(),
    ledger: { generation, plan, targets, voters: voters.map(({ name }) => name) },
    history: await getJson(host, '/v1/rollouts/web/history'),
    apps: apps.map(({ app, target, earlier, placement, assigned, hosts }) => ({
      app,
      target,
      earlier,
      placement,
      assigned,
      hosts: hosts.map(({ name, digest }) => ({ name, digest })),
    })),
    migrations: (await jobsOf(host, 'db')).find(({ job }) => job === 'preDeploy'),
  }
}

const allStarts = (): object => hosts.map(host => [startsOf(host, 'db'), startsOf(host, 'blog')])

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  const options = { group: 'web', program: V0_3.fleetd }
  const first = await box.start({ name: 'n0', init: true, ...options })
  const ctl = oldCtl(first)
  const { token } = await ctl.json<{ token: string }>('invite', '--group', 'web')
  const all = [first, ...(await Promise.all(['n1', 'n2'].map(name => box.start({ name, join: [token], ...options }))))]
  await untilAlive(first, 3)

  writeFileSync(join(box.dir, 'secret'), SECRET)
  await succeeds(ctl, 'secret', 'set', 'PASSWORD', '--group', 'web', '--from-file', 'secret')
  const { publicKey } = await oldCtl(first, deployerKey()).json<{ publicKey: string }>('key', 'new')
  await succeeds(ctl, 'policy', 'edit', '--add-deployer', publicKey, '--apps', 'blog', '--groups', 'web')
  await votersBecome(first, 3)
  for (const version of ['1', '2']) await succeeds(ctl, ...deployOf('db', version))
  await succeeds(oldCtl(first, deployerKey()), ...deployOf('blog', '1'))
  await succeeds(ctl, ...deployOf('worker', '1'))

  const [home] = await runsOn(first, 'db', '2', 1)
  hosts = all.sort((a, b) => Number(b.name === home) - Number(a.name === home)) as typeof hosts
  await Promise.all([runsOn(hosts[0], 'blog', '1', 3), runsOn(hosts[0], 'worker', '1', 2), nextRun(hosts[0], 'db')])
  before = { state: await storedState(hosts[0]), metrics: await metricNames(hosts[0]), starts: allStarts() }
  hosts[0] = await hosts[0].restart({ program: FLEETD })
})
afterAll(() => box?.close())

test('an upgrade from 0.3 keeps releases, replicas, job runs, secrets and metric names, and restarts no app', async () => {
  expect(before.state).toMatchObject({
    ledger: { generation: 4 },
    apps: [{ app: 'blog' }, { app: 'db', assigned: 1, placement: { failover: null } }, { app: 'worker', assigned: 2 }],
    migrations: { runs: [{ release: 'db:1' }, { release: 'db:2' }] },
  })
  const [upgraded] = hosts
  await Promise.all([
    runsOn(upgraded, 'db', '2', 1),
    runsOn(upgraded, 'blog', '1', 3),
    runsOn(upgraded, 'worker', '1', 2),
  ])
  expect(await storedState(upgraded)).toMatchObject(before.state)
  expect(allStarts()).toEqual(before.starts)
  expectStarts(upgraded, 'db', ['1', '2'])
  const metrics = await metricNames(upgraded)
  expect(before.metrics.filter(name => !metrics.includes(name))).toEqual([])
  expect(await newCtl(upgraded).json('audit', 'verify', upgraded.name)).toMatchObject({
    logs: [{ error: null, problems: [] }],
  })
})

test('repeating a deploy of 0.3 after the upgrade changes nothing', async () => {
  for (const result of [
    await newCtl(hosts[0]).run(...deployOf('db', '2')),
    await newCtl(hosts[0], deployerKey()).run(...deployOf('blog', '1')),
  ])
    expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining('nothing to do') })
})

test('apps that 0.3 deployed keep their users and their data through restarts, deploys and rollbacks', async () => {
  const [upgraded, old] = hosts
  await succeeds(newCtl(upgraded), 'restart', 'db')
  await succeeds(oldCtl(upgraded), ...deployOf('db', '3'))
  await succeeds(newCtl(old), 'rollback', 'db', '--to', '1')
  expectStarts(upgraded, 'db', ['1', '2', '2', '3', '1'])

  await succeeds(oldCtl(upgraded, deployerKey()), ...deployOf('blog', '2'))
  await succeeds(newCtl(old, deployerKey()), ...deployOf('blog', '3'))
  for (const host of hosts) expectStarts(host, 'blog', ['1', '2', '3'])
})

test('a mixed fleet rolls a broken release back', async () => {
  const broken = {
    run: { command: 'echo no such table; exit 1', ...WORKER_USER },
    rollout: { minHealthy: '1s', deadline: '3s' },
  }
  expectExit(await newCtl(hosts[1]).run(...deployOf('worker', 'broken', broken)), 3)
  await runsOn(hosts[0], 'worker', '1', 2)
})

test('a mixed fleet scales, and runs jobs and one-off commands on old and new hosts', async () => {
  const [upgraded, old] = hosts
  await succeeds(oldCtl(upgraded), 'scale', 'worker', '3')
  await runsOn(old, 'worker', '1', 3)
  const placement = { ...APPS.worker.placement, hosts: hosts.slice(1).map(({ name }) => name) }
  await succeeds(newCtl(upgraded), ...deployOf('worker', '2', { placement, preDeploy: 'echo migrating' }))

  const [onNew, onOld] = await Promise.all([nextRun(old, 'db'), nextRun(upgraded, 'worker')])
  expect(onNew.name).toBe(upgraded.name)
  expect(placement.hosts).toContain(onOld.name)
  expect((await oldCtl(old).run('run', 'db', '--', 'printenv', 'PASSWORD')).stdout).toBe(`${SECRET}\n`)
  expect((await newCtl(upgraded).run('run', 'worker', '--', 'cat', 'version')).stdout).toBe('2')
})

test('exec works through an old daemon, but not on one, and jobs run waits for the voters to be upgraded', async () => {
  const [upgraded, old] = hosts
  const tooOld = (words: string) => ({ code: 5, stdout: '', stderr: expect.stringContaining(`too old ${words}`) })
  expect((await newCtl(old).run('exec', 'db', '--', 'printenv', 'PASSWORD')).stdout).toBe(`${SECRET}\n`)
  expect(await newCtl(upgraded).run('exec', 'worker', '--', 'cat', 'version')).toMatchObject(tooOld('for this command'))
  expect(await newCtl(upgraded).run('jobs', 'run', 'db', 'report')).toMatchObject(tooOld('to run a job on request'))

  await succeeds(newCtl(upgraded), 'exec', 'db', '--sign', 'exec.order', '--', 'cat', 'version')
  expect(await oldCtl(old).run('run', '--approve', 'exec.order')).toMatchObject({ code: 2, stdout: '' })
})

const READS = [
  ...['members', 'doctor', 'status', 'status db', 'ps', 'jobs db', 'logs db --job report', 'secret list', 'image list'],
  ...['image gc --dry-run', 'rollout status', 'rollout history', 'ledger show', 'why n0', 'why n1', 'why n2'],
]

test("read-only commands of each fleetctl work against the other version's daemon", async () => {
  const limit = pLimit(2)
  const read = async (ctl: Operator, line: string) => ({ line, ...(await ctl.run(...line.split(' '))) })
  const results = await Promise.all(
    READS.flatMap(line => [oldCtl(hosts[0]), newCtl(hosts[1])].map(ctl => limit(read, ctl, line))),
  )
  expect(results.filter(({ code, stdout }) => code !== 0 || isGarbled(stdout))).toEqual([])
})

test('top says which daemons are too old to measure their apps', async () => {
  const { stdout, stderr } = await newCtl(hosts[0]).run('top', 'blog')
  expect(stdout).toMatch(new RegExp(`^blog +web +${hosts[0].name} +[\\d.]+% +[\\d.]+ [KM]iB `, 'm'))
  expect(stderr).toMatch(/no figures from n\d, n\d: fleetd is too old/)
  expect((await newCtl(hosts[1]).run('top')).stderr).toContain('too old for top; upgrade it')
})

test('replicas fail over from an old host to a new one and back, while the database waits for its host', async () => {
  await succeeds(newCtl(hosts[1]), ...deployOf('worker', '3'))
  for (const at of [1, 0]) {
    const [lost, witness] = [hosts[at]!, hosts[2]]
    expect(await runsOn(witness, 'worker', '3', 2)).toContain(lost.name)
    await terminate(lost)
    const others = hosts.filter(host => host !== lost).map(({ name }) => name)
    await expect.poll(() => runsOn(witness, 'worker', '3', 2), POLL).toEqual(others.sort())
    hosts[at] = await lost.restart()
    await untilAlive(witness, 3)
  }
  expect(await runsOn(hosts[2], 'db', '1', 1)).toEqual([hosts[0].name])
  expectStarts(hosts[0], 'db', ['1', '2', '2', '3', '1'])
  expect(hosts.slice(1).flatMap(host => startsOf(host, 'db'))).toEqual([])
})

test('once every host is upgraded, the apps of 0.3 still have their users and their data', async () => {
  for (const at of [1, 2]) hosts[at] = await hosts[at]!.restart({ program: FLEETD })
  const statuses = async (): Promise<string[]> =>
    (await membersAt(hosts[2])).map(({ status, features }) => `${status} ${features}`)
  await expect.poll(async () => new Set(await statuses()).size, POLL).toBe(1)
  await runsOn(hosts[2], 'blog', '3', 3)

  await succeeds(oldCtl(hosts[2]), ...deployOf('db', '4'))
  expectStarts(hosts[0], 'db', ['1', '2', '2', '3', '1', '4'])
  await succeeds(newCtl(hosts[2], deployerKey()), ...deployOf('blog', '4'))
  for (const host of hosts) expectStarts(host, 'blog', ['1', '2', '3', '4'])
  await nextRun(hosts[2], 'db')
})

test('the data that a database wrote under 0.3 keeps fleetctl 0.3 from starting it elsewhere, and moves for the new one', async () => {
  const moved = deployOf('db', '4', { placement: { replicas: 1, hosts: [hosts[1].name] } })
  expect(await oldCtl(hosts[2]).run(...moved)).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(`db would run without its data, which is on ${hosts[0].name}`),
  })
  expect(startsOf(hosts[1], 'db')).toEqual([])

  expect((await newCtl(hosts[2]).run(...moved, '--dry-run')).stdout).toContain(`data moves from: ${hosts[0].name}`)
  await succeeds(newCtl(hosts[2]), ...moved)
  expectStarts(hosts[1], 'db', ['1', '2', '2', '3', '1', '4', '4'])
})
