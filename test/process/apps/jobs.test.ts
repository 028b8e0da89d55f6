import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, test } from 'vitest'
import type { JobView } from '../../../protocol/index.ts'
import { isRunning } from '../../compat/support.ts'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'
import { gate, POLL } from './support.ts'

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
  const value = writeFiles(join(box.dir, 'secret'), { value: 'hunter2hunter2' })
  expectExit(
    await hosts[0].ctl(
      'secret',
      'set',
      'DB_PASSWORD',
      '--from-file',
      join(value, 'value'),
      '--allow-host',
      'n1',
      '--allow-host',
      'n2',
    ),
    0,
  )
})
afterAll(() => box?.close())

/** Returns the sorted lines of `file` in the app's data directory, collected from all hosts. */
const linesOf = (app: string, file: string): string[] =>
  hosts
    .map(({ dir }) => join(dir, 'data', app, file))
    .flatMap(path => (existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n') : []))
    .sort()

const record = (file: string): string => `cat version >> "$FLEET_DATA/${file}"`

const release = (name: string, version: string, file: object, ...flags: string[]) =>
  deploy(
    hosts[0],
    writeFiles(join(box.dir, `${name}-${version}`), { version: `${version}\n` }),
    { name, run: { command: `${record('starts')}; exec sleep 3600`, secrets: ['DB_PASSWORD'] }, ...file },
    ...['--version', version, ...flags],
  )

const jobsOf = async (app: string): Promise<JobView[]> => (await hosts[0].json('jobs', app)).jobs

test.concurrent('runs preDeploy once before any host updates, and not on rollback or restart', async ({ expect }) => {
  const migration = gate(box, 'migration')
  const migrate = `${record('migrations')}; echo "migrating with $DB_PASSWORD as $(id -un)" > /dev/stderr`
  expectExit(await release('shop', 'v1', { preDeploy: migrate }), 0)

  const second = release('shop', 'v2', { preDeploy: `${migrate}; until ${migration.isOpen}; do sleep 0.1; done` })
  await second.prints('running preDeploy')
  await expect.poll(() => linesOf('shop', 'migrations'), POLL).toEqual(['v1', 'v2'])
  expect(linesOf('shop', 'starts')).toEqual(['v1', 'v1', 'v1'])
  migration.open()
  expectExit(await second, 0)
  const user = process.getuid?.() === 0 ? 'nobody' : '\\w+'
  expect((await second).stdout).toMatch(
    new RegExp(`\\| migrating with \\[redacted\\] as ${user}\nn\\d: preDeploy succeeded\n`),
  )

  expectExit(await hosts[0].ctl('rollback', 'shop'), 0)
  expectExit(await hosts[0].ctl('restart', 'shop'), 0)
  expect(linesOf('shop', 'migrations')).toEqual(['v1', 'v2'])
  expect((await hosts[0].ctl('jobs', 'shop')).stdout).toMatch(/preDeploy of shop:v1 .*\npreDeploy of shop:v2 /)
})

test.concurrent('no host is updated if preDeploy fails, and the release can be deployed again', async ({ expect }) => {
  const database = gate(box, 'database')
  const preDeploy = `${database.isOpen} || { echo cannot connect; exit 7; }`
  const first = await release('cart', 'v1', { preDeploy })
  expectExit(first, 1)
  expect(first.stdout).toContain('| cannot connect')
  expect(linesOf('cart', 'starts')).toEqual([])

  expectExit(await release('cart', 'v2', {}), 0)
  const failed = await release('cart', 'v1', { preDeploy })
  expectExit(failed, 3)
  expect(failed.stderr).toMatch(
    /stopped before any host changed: .*the preDeploy or one-shot command on n\d failed with exit code 7/,
  )
  expect(failed.stderr).toContain('cart:v2 is still in place')
  const slow = await release('cart', 'v3', { preDeploy: { command: ['sleep', '3600'], timeout: '300ms' } })
  expectExit(slow, 3)
  expect(slow.stderr).toMatch(/the preDeploy or one-shot command on n\d timed out/)
  expect(linesOf('cart', 'starts')).toEqual(['v2', 'v2', 'v2'])

  database.open()
  expectExit(await release('cart', 'v1', { preDeploy }), 0)
})

test.concurrent('runs each scheduled job on one host, and skips runs that would overlap', async ({ expect }) => {
  const done = gate(box, 'done')
  const schedule = '*/5 * * * * *'
  const jobs = {
    tick: { command: `${record('ticks')}; echo "$FLEET_JOB says hello"; exit 3`, schedule },
    slow: { command: `${record('slow')}; until ${done.isOpen}; do sleep 0.2; done`, schedule },
  }
  expectExit(await release('report', 'v1', { jobs }), 0)
  // Wait for the first run before counting missed runs, because runs that were due during a slow deploy are also listed
  // as missed.
  await expect.poll(() => linesOf('report', 'slow'), POLL).toEqual(['v1'])
  await expect.poll(async () => (await jobsOf('report'))[0]?.missed.at(-1)?.count, POLL).toBeGreaterThanOrEqual(2)
  expect(linesOf('report', 'slow')).toEqual(['v1'])
  // Check for missed runs before the job ends. Afterwards, a delayed request to the voters could still start a run that
  // was listed as missed.
  const listed = async (): Promise<string> => (await hosts[0].ctl('jobs', 'report')).stdout
  expect(await listed()).toMatch(/slow .* running\nslow .* missed \d+ times/)
  done.open()
  await expect.poll(() => linesOf('report', 'slow').length, POLL).toBeGreaterThan(1)

  await expect.poll(listed, POLL).toMatch(/slow .* succeeded\n[\s\S]*tick .* n\d .* failed with exit code 3/)
  // Poll, because this host learns of the run by gossip, and `logs` skips a host that is too busy to answer in time.
  await expect
    .poll(() => hosts[1]!.ctl('logs', 'report'), POLL)
    .toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(/^n\d tick +\| tick says hello$/m) })

  const started = linesOf('report', 'ticks').length
  const times = (await jobsOf('report'))[1]!.runs.map(({ scheduled }) => scheduled!)
  const deployed = (await hosts[0].json('rollout', 'history', '--app', 'report')).generations[0].since
  expect(times[0]! % 5_000).toBe(0)
  expect(started).toBeLessThanOrEqual(Math.ceil((Math.max(...times) - deployed) / 5_000))
  expectExit(await hosts[0].ctl('undeploy', 'report'), 0)
})

test
  .runIf(FULL)
  .concurrent(
    "a rollback stops a running job if the rollback resets that job's scratch directory",
    async ({ expect }) => {
      const placement = { hosts: ['n1'] }
      const run = { command: 'exec sleep 3600', writable: ['tmp'] }
      const jobs = { index: { command: 'echo $$ >> "$FLEET_DATA/pids"; exec sleep 3600', schedule: '*/5 * * * * *' } }
      expectExit(await release('search', 'v1', { run, jobs, placement }), 0)
      await expect.poll(() => linesOf('search', 'pids').map(Number), POLL).toEqual([expect.toSatisfy(pid => pid > 0)])
      const pid = Number(linesOf('search', 'pids')[0])

      expectExit(await release('search', 'v2', { run, placement }), 0)
      expect(isRunning(pid)).toBe(true)
      expectExit(await hosts[0].ctl('rollback', 'search'), 0)
      expect(isRunning(pid)).toBe(false)
      expectExit(await hosts[0].ctl('undeploy', 'search'), 0)
    },
  )

test('jobs run shows the output and result, outlives fleetctl, and overlaps no other run', async ({ expect }) => {
  const done = gate(box, 'backup')
  const backup = `${record('backups')}; echo begun >&2; until ${done.isOpen}; do sleep 0.1; done; printf ended; exit 3`
  // The app has the name of the verb.
  const jobs = { backup: { command: backup, schedule: '@yearly' } }
  expectExit(await release('run', 'v1', { jobs, placement: { hosts: ['n1', 'n2'] } }), 0)
  const fleetctl = [FLEETCTL, '--api', `unix:${hosts[0].socket}`, '--key', box.operatorKey]
  const first = spawn(process.execPath, [...fleetctl, 'jobs', 'run', 'run', 'backup', '--node', 'n1'])
  expect(`${await once(first.stdout, 'data')}`).toBe('begun\n')
  first.kill('SIGKILL')
  for (const node of ['n1', 'n2'])
    expect(await hosts[0].ctl('jobs', 'run', 'run', 'backup', '--node', node)).toMatchObject({
      code: 6,
      stderr: expect.stringContaining('backup of run is already running'),
    })
  done.open()
  await expect
    .poll(async () => (await jobsOf('run'))[0]!.runs, POLL)
    .toMatchObject([{ manual: true, end: { code: 3 } }])

  const second = await hosts[0].ctl('jobs', 'run', 'run', 'backup', '--node', 'n1')
  expect(second).toMatchObject({ code: 3, stdout: 'begun\nended\n', stderr: '' })
  expect(linesOf('run', 'backups')).toEqual(['v1', 'v1'])
  expect((await hosts[0].ctl('jobs', 'run')).stdout).toMatch(/(backup \(manual\) .* n1 .* exit code 3\n){2}/)
  expect((await hosts[0].ctl('logs', 'run', '--job', 'backup')).stdout.match(/ended/g)).toHaveLength(2)
  expect((await hosts[0].ctl('jobs', 'run', 'run', 'bakup')).stderr).toContain('no scheduled job bakup; it has backup')

  expectExit(await hosts[0].ctl('stop', 'run'), 0)
  for (const words of [
    ['jobs', 'run', 'run', 'backup'],
    ['exec', 'run', '--', 'true'],
  ])
    expect(await hosts[0].ctl(...words)).toMatchObject({ code: 6, stderr: expect.stringContaining('run is stopped') })
})

test.runIf(FULL)(
  'deploy warns of schedules that mislead, and shows the next times of new and changed jobs',
  async ({ expect }) => {
    const jobs = {
      london: { command: 'true', schedule: '0 3 * * *', timezone: 'BST' },
      six: { command: 'true', schedule: '0 3 * * * *' },
      past: { command: 'true', schedule: '0 0 3 * * * 2020' },
    }
    const placement = { hosts: ['n0'] }
    const first = await release('mail', 'v1', { jobs, placement })
    expectExit(first, 0)
    expect(first.stderr).toMatch(/deploy.yaml:\d+: jobs.london.timezone BST is read as Asia\/Dhaka/)
    expect(first.stderr).toMatch(/jobs.six.schedule .* has six fields.* 1h apart; write "0 3 \* \* \*" if/)
    expect(first.stderr).toMatch(/jobs.past.schedule .* never comes again/)
    expect(first.stdout.match(/^job \w+/gm)).toEqual(['job london', 'job six'])

    const london = { ...jobs.london, timezone: 'Europe/London' }
    const second = await release('mail', 'v2', { jobs: { london, six: jobs.six }, placement }, '--dry-run')
    expect(second.stderr).not.toContain('london')
    expect(second.stdout.match(/^job .*/gm)).toEqual([
      expect.stringMatching(/^job london runs next at (\w{3} \d{4}-\d\d-\d\d 03:00,? ){3}\(Europe\/London\)$/),
    ])
  },
)

test('the preDeploy command keeps running if the daemon is killed, and the deploy completes', async ({ expect }) => {
  const migration = gate(box, 'interrupted')
  const preDeploy = `${record('migrations')}; until ${migration.isOpen}; do sleep 0.1; done; echo migrated`
  const placement = { hosts: ['n2'] }
  // Deploy and undeploy the app first. A restarting daemon cleans up undeployed apps, and this cleanup must not stop
  // the preDeploy command of the next deploy.
  expectExit(await release('db', 'v0', { placement }), 0)
  expectExit(await hosts[0].ctl('undeploy', 'db'), 0)
  const deployed = release('db', 'v1', { preDeploy, placement })
  await expect.poll(() => linesOf('db', 'migrations'), POLL).toEqual(['v1'])
  hosts[2]!.kill('SIGKILL')
  await hosts[2]!.exited()
  hosts[2] = await hosts[2]!.restart()
  const waitsFor = async () => (await hosts[0].ctl('rollout', 'explain', 'n2')).stdout
  await expect.poll(waitsFor, POLL).toContain('pre-deploy')
  migration.open()
  expectExit(await deployed, 0)
  expect((await deployed).stdout).toContain('| migrated')
  expect(linesOf('db', 'migrations')).toEqual(['v1'])
})
