import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { type JournalApp, journalApp } from './journal-app.ts'
import { dataOf, holdersOfNewest, processesOf, RARELY, succeeds, takeSnapshot } from './support.ts'

const PLACEMENT = { replicas: 1, hosts: ['n1', 'n2'], failover: '20s' }

// The tests follow two apps, in order. n0 only votes, and holds copies.
describe.skipIf(lacks('restic'))('exclusive apps and failover', { timeout: 180_000 }, () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let [notes, lock] = [] as JournalApp[] as [JournalApp, JournalApp]
  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const hostOf = async (app: JournalApp): Promise<number> => {
    await expect.poll(app.serving, SOON).toHaveLength(1)
    return (await app.serving())[0]!
  }
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 3)
    notes = await journalApp(box, hosts, 'notes')
    lock = await journalApp(box, hosts, 'lock')
  }, 120_000)
  afterAll(() => {
    for (const host of hosts) host.kill('SIGCONT')
    return box.close()
  })

  test('deploy says how much a failover can lose', async () => {
    const result = await notes.deploy({ data: RARELY, placement: PLACEMENT })
    expectExit(result, 0)
    expect(result.stdout).toMatch(
      /1 exclusive replica .*loses the writes since the last snapshot, which is taken every 1h/,
    )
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
    const on = (host: number) => ({ placement: { exclusive: true, hosts: [`n${host}`], failover: '20s' } })
    expectExit(await lock.deploy(on(1)), 0)
    expectExit(await lock.underLoad(() => lock.deploy(on(2))), 0)
    expect(lock.turns).toEqual([1, 2])
    expectExit(await lock.deploy({ placement: { ...PLACEMENT, exclusive: true } }), 0)
  })

  test('a planned move of an app that may fail over loses nothing', async () => {
    const from = await hostOf(notes)
    await expect.poll(async () => (await appView(hosts[0], 'notes')).data, SOON).toBeDefined()
    if (from === 2) await notes.underLoad(() => ctl('move', 'notes', '--to', 'n1'))
    await notes.underLoad(() => ctl('move', 'notes', '--to', 'n2'))
    await notes.isWholeOn(2)
  })

  test('a restart of the daemon does not stop the apps', async () => {
    const before = ['notes', 'lock'].map(app => processesOf(hosts[2]!, app))
    hosts[2]!.kill('SIGKILL')
    await hosts[2]!.exited()
    hosts[2] = await hosts[2]!.restart()
    await untilAlive(hosts[0], 3)
    const renewals = () => hosts[2]!.log().match(/"action":"lease","outcome":"committed"/g)?.length ?? 0
    // The lease from before the restart has then run out.
    await expect.poll(renewals, SOON).toBeGreaterThanOrEqual(10)
    expect(['notes', 'lock'].map(app => processesOf(hosts[2]!, app))).toEqual(before)
  })

  test('the apps of a frozen daemon stop before they start elsewhere, and the newer data is kept', async () => {
    await takeSnapshot(hosts[0], 'notes')
    await expect.poll(() => holdersOfNewest(hosts[0], 'notes'), SOON).toHaveLength(3)
    const inSnapshot = [...notes.acknowledged]
    for (const app of [notes, lock]) app.turns.length = 0
    let beforeFreeze: string[] = []
    await notes.underLoad(() =>
      lock.underLoad(async () => {
        beforeFreeze = [...notes.acknowledged]
        hosts[2]!.kill('SIGSTOP')
        await expect
          .poll(() => [notes.turns, lock.turns], SOON)
          .toEqual([
            [2, 1],
            [2, 1],
          ])
        hosts[2]!.kill('SIGCONT')
        await expect.poll(() => ctl('data', 'list', 'notes'), SOON).toContain('notes has failed over from n2')
      }),
    )
    expect([notes.turns, lock.turns]).toEqual([
      [2, 1],
      [2, 1],
    ])
    const lines = (path: string) => readFileSync(path, 'utf8').split('\n')
    expect(lines(dataOf(hosts[1]!, 'notes', 'journal'))).toEqual(expect.arrayContaining(inSnapshot))
    const kept = /keeps its newer data in (\S+)/.exec(await ctl('data', 'list', 'notes'))![1]
    expect(lines(`${kept}/apps/notes/journal`)).toEqual(expect.arrayContaining(beforeFreeze))
    expect((await hosts[0].ctl('doctor')).stdout).toContain('app notes has failed over from n2')
  })

  test('without a quorum the apps stop, and they start again on the same host when it is back', async () => {
    notes.acknowledged.length = 0
    await notes.underLoad(async () => {
      for (const host of [0, 2]) hosts[host]!.kill('SIGSTOP')
      await expect.poll(() => ['notes', 'lock'].flatMap(app => processesOf(hosts[1]!, app)), SOON).toEqual([])
      for (const host of [0, 2]) hosts[host]!.kill('SIGCONT')
      await expect.poll(notes.serving, SOON).toEqual([1])
    })
    await notes.isWholeOn(1)
  })

  test('an app that is no longer exclusive needs no quorum', async () => {
    expectExit(await lock.deploy({ placement: { replicas: 2, hosts: ['n1', 'n2'], failover: '20s' } }), 0)
    await expect.poll(lock.serving, SOON).toEqual([1, 2])
    for (const host of [0, 2]) hosts[host]!.kill('SIGSTOP')
    await expect.poll(() => processesOf(hosts[1]!, 'notes'), SOON).toEqual([])
    expect(await lock.serving()).toEqual([1, 2])
  })
})
