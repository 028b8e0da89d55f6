import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { type JournalApp, journalApp } from './journal-app.ts'
import { PGBENCH, type PostgresApp, postgresApp, writesIn } from './postgres-app.ts'
import { holdersOfNewest, processesOf, RARELY, succeeds, takeSnapshot } from './support.ts'
import { missingFrom } from './write-client.ts'

/** A daemon must restart within two fifths of this to keep its lease, also on a slow machine. */
const FAILOVER = FULL ? '45s' : '30s'
const PLACEMENT = { replicas: 1, hosts: ['n1', 'n2'], failover: FAILOVER }

// The tests follow two apps, in order. n0 only votes, and holds copies.
describe.skipIf(lacks('restic', PGBENCH))('exclusive apps and failover', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let db: PostgresApp
  let lock: JournalApp
  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const hostOf = async (app: PostgresApp): Promise<number> => {
    await expect.poll(app.serving, SOON).toHaveLength(1)
    return (await app.serving())[0]!
  }
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 3)
    db = await postgresApp(box, hosts, 'db')
    lock = await journalApp(box, hosts, 'lock')
  })
  afterAll(() => {
    for (const host of hosts) host.kill('SIGCONT')
    return box.close()
  })

  test('deploy says how much a failover can lose', async () => {
    const result = await db.deploy({ data: RARELY, placement: PLACEMENT })
    expectExit(result, 0)
    expect(result.stdout).toMatch(
      /1 exclusive replica .*loses the writes since the last snapshot, which is taken every 1h/,
    )
    await db.fill()
  })

  test.each([
    [{ placement: { exclusive: true, replicas: 2 } }, /has one replica/],
    [{ placement: { exclusive: true, failover: '2s' } }, /at least 10s/],
    [{ placement: PLACEMENT, data: { ...RARELY, copies: 0 } }, /cannot fail over to a snapshot/],
  ])('refuses %j', async (file, message) => {
    const result = await lock.deploy(file)
    expect([result.code === 0, result.stderr]).toEqual([false, expect.stringMatching(message)])
  })

  test('an exclusive app stops before it starts on its next host', async () => {
    const on = (host: number) => ({ placement: { exclusive: true, hosts: [`n${host}`], failover: FAILOVER } })
    expectExit(await lock.deploy(on(1)), 0)
    expectExit(await lock.underLoad(() => lock.deploy(on(2))), 0)
    expect(lock.turns).toEqual([1, 2])
    expectExit(await lock.deploy({ placement: { ...PLACEMENT, exclusive: true } }), 0)
  })

  test('a planned move of an app that may fail over loses nothing', async () => {
    const from = await hostOf(db)
    await expect.poll(async () => (await appView(hosts[0], 'db')).data, SOON).toBeDefined()
    if (from === 2) await db.underLoad(() => ctl('move', 'db', '--to', 'n1'))
    await db.underLoad(() => ctl('move', 'db', '--to', 'n2'))
    await db.isWholeOn(2)
  })

  test.runIf(FULL)('a restart of the daemon does not stop the apps', async () => {
    const programs = async () => [await db.postmaster(2), processesOf(hosts[2]!, 'lock')]
    const before = await programs()
    hosts[2]!.kill('SIGKILL')
    await hosts[2]!.exited()
    hosts[2] = await hosts[2]!.restart()
    await untilAlive(hosts[0], 3)
    const renewals = () => hosts[2]!.log().match(/"action":"lease","outcome":"committed"/g)?.length ?? 0
    // The lease from before the restart has then run out.
    await expect.poll(renewals, SOON).toBeGreaterThanOrEqual(10)
    expect(await programs()).toEqual(before)
  })

  test('the apps of a frozen daemon stop before they start elsewhere, and the newer data is kept', async () => {
    await takeSnapshot(hosts[0], 'db')
    await expect.poll(() => holdersOfNewest(hosts[0], 'db'), SOON).toHaveLength(3)
    const inSnapshot = [...db.acknowledged]
    for (const app of [db, lock]) app.turns.length = 0
    let beforeFreeze: string[] = []
    await db.underLoad(() =>
      lock.underLoad(async () => {
        beforeFreeze = [...db.acknowledged]
        hosts[2]!.kill('SIGSTOP')
        await expect
          .poll(() => [db.turns, lock.turns], SOON)
          .toEqual([
            [2, 1],
            [2, 1],
          ])
        hosts[2]!.kill('SIGCONT')
        await expect.poll(() => ctl('data', 'list', 'db'), SOON).toContain('db has failed over from n2')
      }),
    )
    expect([db.turns, lock.turns]).toEqual([
      [2, 1],
      [2, 1],
    ])
    const kept = /keeps its newer data in (\S+)/.exec(await ctl('data', 'list', 'db'))![1]
    const [onOld, onNew] = [await writesIn(`${kept}/apps/db`), await db.writesOn(1)]
    expect(missingFrom(onNew, inSnapshot)).toEqual([])
    expect(missingFrom(onOld, beforeFreeze)).toEqual([])
    expect(missingFrom([...onOld, ...onNew], db.acknowledged)).toEqual([])
    expect((await hosts[0].ctl('doctor')).stdout).toContain('app db has failed over from n2')
  })

  test.runIf(FULL)("the former host's snapshots are not taken for the app's newest", async () => {
    const id = await takeSnapshot(hosts[0], 'db')
    const order = join(box.dir, 'restore.json')
    expect(await ctl('data', 'restore', 'db', '--sign', order)).toContain(`restoring snapshot ${id.slice(0, 8)}`)
    const list = () => ctl('data', 'list', 'db')
    await expect.poll(list, SOON).toContain('db no longer runs on n2')
    expect((await list()).match(/db on n\d: losing the host/g)).toEqual(['db on n1: losing the host'])
  })

  test('without a quorum the apps stop, and they start again on the same host when it is back', async () => {
    db.acknowledged.length = 0
    await db.underLoad(async () => {
      for (const host of [0, 2]) hosts[host]!.kill('SIGSTOP')
      await expect.poll(() => ['db', 'lock'].flatMap(app => processesOf(hosts[1]!, app)), SOON).toEqual([])
      for (const host of [0, 2]) hosts[host]!.kill('SIGCONT')
      await expect.poll(db.serving, SOON).toEqual([1])
    })
    await db.isWholeOn(1)
  })

  test.runIf(FULL)('an app that is no longer exclusive needs no quorum', async () => {
    expectExit(await lock.deploy({ placement: { replicas: 2, hosts: ['n1', 'n2'], failover: FAILOVER } }), 0)
    await expect.poll(lock.serving, SOON).toEqual([1, 2])
    for (const host of [0, 2]) hosts[host]!.kill('SIGSTOP')
    await expect.poll(() => processesOf(hosts[1]!, 'db'), SOON).toEqual([])
    expect(await lock.serving()).toEqual([1, 2])
  })
})
