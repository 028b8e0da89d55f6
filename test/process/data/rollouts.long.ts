// Snapshots before a release, and `rollback --with-data`, when something goes wrong.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, LONG_ENOUGH_TO_FAIL, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import {
  dataOf,
  deployScript,
  listing,
  processesOf,
  RARELY,
  sh,
  snapshotsOf,
  succeeds,
  takeSnapshot,
} from './support.ts'

const START = '[ -e rows ] || echo first > rows'

describe.skipIf(lacks('restic'))('rollouts and data', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 3, index => ({ group: index === 2 ? 'staging' : 'web' }))
  })
  afterAll(() => box.close())

  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const rowsOf = (app: string, host = 1) => readFileSync(dataOf(hosts[host]!, app, 'rows'), 'utf8').trim()
  const release = (app: string, version: string, script: string, more = {}, ...flags: string[]) =>
    deployScript(box, hosts[0], app, `${START}\n${script}`, { data: RARELY, ...more }, '--version', version, ...flags)
  const untilHealthyOn = (app: string, version: string) =>
    expect
      .poll(async () => (await appView(hosts[0], app)).hosts[0], SOON)
      .toMatchObject({ version: `${app}:${version}`, health: 'passing' })

  test('--with-data restores after the release that changed the data was rolled back by itself', async () => {
    expectExit(await release('auto', 'v0', ''), 0)
    writeFileSync(dataOf(hosts[1]!, 'auto', 'rows'), 'of v1')
    expectExit(await release('auto', 'v1', '# next'), 0)
    writeFileSync(dataOf(hosts[1]!, 'auto', 'rows'), 'later in v1')
    expectExit(await release('auto', 'v2', '', { preDeploy: 'echo damaged > $FLEET_DATA/rows; false' }), 3)
    await ctl('rollback', 'auto', '--with-data')
    expect(rowsOf('auto')).toBe('later in v1')
    await untilHealthyOn('auto', 'v1')
  })

  test.each(['stop-first', 'start-first'])(
    'a %s rollback whose release fails goes back with the newer data',
    async order => {
      const [app, broken] = [order, join(box.dir, `${order}.broken`)]
      const rollout = { ...LONG_ENOUGH_TO_FAIL, order }
      const run = { command: 'exec sh -e start.sh', env: { PORT: '${FLEET_PORT}' }, checks: [{ exec: 'true' }] }
      expectExit(await release(app, 'v1', `test ! -e ${broken}`, { rollout, run }), 0)
      expectExit(
        await release(app, 'v2', '[ -e migrated ] || { echo second > rows; touch migrated; }', { rollout, run }),
        0,
      )
      writeFileSync(broken, '')
      const failed = await hosts[0].ctl('rollback', app, '--with-data')
      expectExit(failed, 3)
      expect(failed.stderr).not.toContain('keeps the restored data')
      await untilHealthyOn(app, 'v2')
      expect(rowsOf(app)).toBe('second')
    },
  )

  test('a rollback that fails after it has loaded a dump says how to get the newer data back', async () => {
    const broken = join(box.dir, 'dumped.broken')
    const data = { ...RARELY, dump: 'cat $FLEET_DATA/rows', load: 'cat > $FLEET_DATA/rows' }
    expectExit(await release('dumped', 'v1', `test ! -e ${broken}`, { data, rollout: LONG_ENOUGH_TO_FAIL }), 0)
    expectExit(await release('dumped', 'v2', '', { data, rollout: LONG_ENOUGH_TO_FAIL }), 0)
    writeFileSync(dataOf(hosts[1]!, 'dumped', 'rows'), 'second')
    writeFileSync(broken, '')
    const { stderr } = await hosts[0].ctl('rollback', 'dumped', '--with-data')
    const [, command] = /dumped on n1 keeps the restored data; to undo that, run "fleetctl (.*)"/.exec(stderr)!
    await ctl(...command!.split(' '))
    expect(rowsOf('dumped')).toBe('second')
  })

  test('a preDeploy does not run if the snapshot fails, unless the deploy is forced', async () => {
    const data = { ...RARELY, dump: 'echo no dump >&2; false', load: 'cat' }
    expectExit(await release('guarded', 'v1', '', { data }), 0)
    await expect.poll(() => ctl('status', 'guarded'), SOON).toMatch(/data.dump failed: no dump.*overdue/s)
    expect((await hosts[0].ctl('doctor')).stdout).toMatch(
      /app guarded on n1: no snapshot yet; the next snapshot is overdue/,
    )
    const next = { data, preDeploy: 'echo second > $FLEET_DATA/rows' }
    const refused = await release('guarded', 'v2', '', next)
    expectExit(refused, 3)
    expect(refused.stdout + refused.stderr).toMatch(/no dump; to go on without a snapshot, deploy again with --force/)
    expect(rowsOf('guarded')).toBe('first')
    expectExit(await release('guarded', 'v2', '', next, '--force'), 0)
    expect(rowsOf('guarded')).toBe('second')
    await ctl('undeploy', 'guarded', '--force')
  })

  test('a forced deploy stops a dump that hangs', async () => {
    expectExit(await release('hung', 'v1', '', { data: { ...RARELY, dump: 'sleep 3600', load: 'cat' } }), 0)
    await expect
      .poll(async () => (await listing(hosts[0], 'hung')).activities[0]?.progress.step, SOON)
      .toBe('storing the dump')
    expectExit(await release('hung', 'v2', '', {}, '--force'), 0)
    await takeSnapshot(hosts[0], 'hung')
  })

  test('a load that fails is tried again, but the data from before is saved only once', async () => {
    const [attempts, works] = ['attempts', 'works'].map(name => dataOf(hosts[1]!, 'loaded', name))
    const data = {
      ...RARELY,
      dump: 'cat $FLEET_DATA/rows',
      load: `cat > $FLEET_DATA/rows; echo >> ${attempts}; test -e ${works}`,
    }
    expectExit(await release('loaded', 'v1', '', { data }), 0)
    expectExit(await release('loaded', 'v2', 'echo second > rows', { data }), 0)
    const rollback = hosts[0].ctl('rollback', 'loaded', '--with-data')
    await eventually('two attempts', () => readFileSync(attempts!).length >= 2)
    writeFileSync(works!, '')
    expectExit(await rollback, 0)
    expect((await snapshotsOf(hosts[0], 'loaded')).filter(({ reason }) => reason === 'restore')).toHaveLength(1)
    expect(rowsOf('loaded')).toBe('first')
  })

  test('data that cannot be saved is restored over only with --allow-data-loss, and is then kept aside', async () => {
    expectExit(await release('deep', 'v1', ''), 0)
    const id = await takeSnapshot(hosts[0], 'deep')
    await sh(
      'cd "$1"; echo newer > rows; for _ in $(seq 20); do mkdir $2; cd $2; done',
      dataOf(hosts[1]!, 'deep'),
      'x'.repeat(200),
    )
    expect((await hosts[0].ctl('data', 'restore', 'deep', id)).stderr).toMatch(
      /cannot save the present data.*--allow-data-loss/,
    )
    expect(rowsOf('deep')).toBe('newer')
    const { keptAt } = await hosts[0].json<{ keptAt: string }>('data', 'restore', 'deep', id, '--allow-data-loss')
    expect([rowsOf('deep'), await sh('cat "$1"/*/rows', keptAt)]).toEqual(['first', 'newer'])
    await sh('rm -rf "$1"', keptAt)
  })

  test("a restore from another group leaves no copy of that group's snapshots", async () => {
    expectExit(await release('shared', 'v1', 'echo production > rows'), 0)
    await takeSnapshot(hosts[0], 'shared')
    expectExit(await deployScript(box, hosts[0], 'shared', START, { group: 'staging', host: 'n2' }), 0)
    await ctl('data', 'restore', 'shared', '--group', 'staging', '--from', 'web')
    expect(rowsOf('shared', 2)).toBe('production')
    const [{ repository }] = (await listing(hosts[0], 'shared')).repositories
    expect(readdirSync(join(hosts[2]!.dir, 'snapshots'))).not.toContain(repository)
  })

  test('the next daemon resumes an app whose daemon and guard were killed in the pause', async () => {
    expectExit(await release('frozen', 'v1', ''), 0)
    await takeSnapshot(hosts[0], 'frozen')
    const isPaused = () =>
      processesOf(hosts[1]!, 'frozen').some(pid => /\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')))
    hosts[1]!.kill('SIGKILL')
    await hosts[1]!.exited()
    const marker = join(hosts[1]!.dir, 'layers/frozen/paused')
    writeFileSync(marker, '')
    for (const pid of processesOf(hosts[1]!, 'frozen')) process.kill(pid, 'SIGSTOP')
    await eventually('the pause', isPaused)
    hosts[1] = await hosts[1]!.restart()
    await eventually('the app to go on', () => !isPaused() && !existsSync(marker), { seconds: 15 })
    await untilAlive(hosts[0], 3)
  })

  test('in a protected group, a rollback changes no data before the host consents', async () => {
    const data = { ...RARELY, dump: 'cat $FLEET_DATA/rows', load: 'cat > $FLEET_DATA/rows' }
    expectExit(await release('protected', 'v1', '', { data }), 0)
    expectExit(await release('protected', 'v2', 'echo second > rows', { data }), 0)
    const [file, policy] = [join(box.dir, 'policy.yaml'), parse(await ctl('policy', 'show', '--yaml'))]
    writeFileSync(file, stringify({ ...policy, groups: { web: { protected: true } } }))
    await ctl('policy', 'apply', file)
    const rollback = hosts[0].ctl('rollback', 'protected', '--with-data')
    await rollback.prints('node consent')
    expect(rowsOf('protected')).toBe('second')
    await succeeds(hosts[1]!, 'node', 'consent', 'n1', '--reason', 'agreed')
    expectExit(await rollback, 0)
    expect(rowsOf('protected')).toBe('first')
  })
})
