// Which snapshot counts as the newest, after an app's data has been replaced or has been on other hosts.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, LONG_ENOUGH_TO_FAIL, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { dataOf, deployScript, RARELY, sh, snapshotsOf, succeeds, takeSnapshot } from './support.ts'

const START = '[ -e rows ] || printf empty > rows'
const FAILS_OVER = { replicas: 1, hosts: ['n1', 'n2'], failover: '10s' }

describe.skipIf(lacks('restic'))("the history of an app's data", () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 3)
  })
  afterAll(() => box.close())

  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const deploy = async (app: string, more: object, ...flags: string[]) =>
    expectExit(await deployScript(box, hosts[0], app, START, { data: RARELY, ...more }, ...flags), 0)
  const write = (app: string, host: number, rows: string) => writeFileSync(dataOf(hosts[host]!, app, 'rows'), rows)
  const rowsOf = (app: string, host: number) => readFileSync(dataOf(hosts[host]!, app, 'rows'), 'utf8')
  const hostOf = async (app: string) => Number((await appView(hosts[0], app)).hosts[0]!.name.slice(1))
  const save = (app: string, host: number, rows: string) => {
    write(app, host, rows)
    return takeSnapshot(hosts[0], app)
  }
  const untilSafe = (app: string, since: number) =>
    expect
      .poll(() => snapshotsOf(hosts[0], app), SOON)
      .toContainEqual(
        expect.toSatisfy(({ at, reason, hosts }) => at > since && reason !== 'restore' && hosts.length === 3),
      )

  /** Freezes the daemon of the app's host, and returns the rows that the app has on the other. */
  async function rowsAfterFailover(app: string): Promise<string> {
    const from = await hostOf(app)
    hosts[from]!.kill('SIGSTOP')
    try {
      await expect.poll(() => rowsOf(app, 3 - from), SOON).toBeDefined()
      return rowsOf(app, 3 - from)
    } finally {
      hosts[from]!.kill('SIGCONT')
      await untilAlive(hosts[0], 3)
      await expect.poll(async () => (await appView(hosts[0], app)).hosts.length, SOON).toBe(1)
      await ctl('undeploy', app)
    }
  }

  test.each([[[]], [['--allow-data-loss']]])('a failover does not undo a restore %j', async flags => {
    const app = `restored${flags.length}`
    await deploy(app, { placement: FAILS_OVER })
    const host = await hostOf(app)
    const id = await save(app, host, 'good')
    await save(app, host, 'bad')
    const began = Date.now()
    await ctl('data', 'restore', app, id, ...flags)
    await untilSafe(app, began)
    expect(await rowsAfterFailover(app)).toBe('good')
  })

  test('a failover does not bring back purged data', async () => {
    const onN1 = { placement: { ...FAILS_OVER, hosts: ['n1'] } }
    await deploy('purged', onN1)
    await save('purged', 1, 'purged')
    await ctl('undeploy', 'purged', '--purge')
    const began = Date.now()
    await deploy('purged', onN1)
    await deploy('purged', { placement: FAILS_OVER })
    await untilSafe('purged', began)
    expect(await rowsAfterFailover('purged')).toBe('empty')
  })

  test('an undeploy that keeps the data keeps its newest snapshot', async () => {
    await deploy('kept', {})
    await save('kept', 1, 'before')
    await ctl('undeploy', 'kept')
    await deploy('kept', {})
    await save('kept', 1, 'after')
    await ctl('data', 'restore', 'kept')
    expect(rowsOf('kept', 1)).toBe('after')
  })

  test('after a move there and back, a restore does not take a snapshot from before the first', async () => {
    await deploy('back', {})
    await save('back', 1, 'first')
    await ctl('move', 'back', '--to', 'n2')
    await save('back', 2, 'second')
    await ctl('move', 'back', '--to', 'n1')
    await ctl('data', 'restore', 'back')
    expect(rowsOf('back', 1)).toBe('second')
  })

  test("a former host that starts the app empty restores its successor's snapshot", async () => {
    await deploy('former', {})
    await ctl('data', 'restore', 'former', await save('former', 1, 'first'))
    await ctl('move', 'former', '--to', 'n2')
    await save('former', 2, 'second')
    await deploy('former', {}, '--allow-data-loss')
    expect(rowsOf('former', 1)).toBe('empty')
    await takeSnapshot(hosts[0], 'former')
    await ctl('data', 'restore', 'former')
    expect(rowsOf('former', 1)).toBe('second')
  })

  test('an app that was started without its lost data restores the snapshot from before', async () => {
    await deploy('wiped', {})
    await save('wiped', 1, 'before')
    await expect.poll(async () => (await appView(hosts[0], 'wiped')).data, SOON).toBeDefined()
    rmSync(dataOf(hosts[1]!, 'wiped'), { recursive: true })
    await ctl('restart', 'wiped', '--allow-data-loss')
    await takeSnapshot(hosts[0], 'wiped')
    await ctl('data', 'restore', 'wiped')
    expect(rowsOf('wiped', 1)).toBe('before')
  })

  test('after a rollback that failed on the migrated data, --with-data goes back with the old data', async () => {
    const rollout = LONG_ENOUGH_TO_FAIL
    expectExit(
      await deployScript(box, hosts[0], 'strict', '[ ! -e migrated ]', { data: RARELY, rollout }, '--version', 'v1'),
      0,
    )
    await deploy('strict', { rollout, preDeploy: 'touch $FLEET_DATA/migrated' }, '--version', 'v2')
    expectExit(await hosts[0].ctl('rollback', 'strict'), 3)
    expect(await ctl('rollback', 'strict', '--with-data')).toContain('strict:v1 runs on 1 host')
  })

  test('after a move that failed, --with-data still undoes the last release', async () => {
    await deploy('stuck', {}, '--version', 'v1')
    write('stuck', 1, 'of v1')
    await deploy('stuck', { preDeploy: 'printf migrated > $FLEET_DATA/rows' }, '--version', 'v2')
    const blocker = join(hosts[0].dir, 'data/.moves/stuck')
    await sh('mkdir -p "${1%/*}"; touch "$1"', blocker)
    expectExit(await hosts[0].ctl('move', 'stuck', '--to', 'n0', '--deadline', '3s'), 3)
    expect(await ctl('rollback', 'stuck', '--with-data')).toContain('stuck:v1 runs on 1 host')
    expect(rowsOf('stuck', 1)).toBe('of v1')
  })
})
