import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { APP_DATA } from '../../../daemon/base/state/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { expectExit } from '../deploy/fleet.ts'
import { appView, fleetWithDns, inDns, SOON, type TestApp, testApp } from './support.ts'

// The tests share four hosts, and each test depends on the state left by the previous test.

const FAILOVER_MS = 2_000

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let worker: TestApp
let database: TestApp
beforeAll(async () => {
  box = await sandbox()
  hosts = await fleetWithDns(box, 4)
  worker = await testApp(box, hosts, 'worker')
  database = await testApp(box, hosts, 'database')
})
afterAll(() => box.close())

async function ctl(...args: string[]): Promise<string> {
  const result = await hosts[0].ctl(...args)
  expectExit(result, 0)
  return result.stdout
}
const dataOn = (host: number): string => readFileSync(join(hosts[host]!.dir, APP_DATA, 'database/rows'), 'utf8')

test('an app with two replicas gets a replacement on another host when one of its hosts dies', async () => {
  expectExit(await worker.deploy({ placement: { replicas: 2, failover: `${FAILOVER_MS}ms` } }), 0)
  const [survivor, victim] = (await worker.settlesOn(2)) as [number, number]
  const pids = await Promise.all([survivor, victim].map(worker.pidOn))

  hosts[victim]!.kill('SIGKILL')
  await hosts[victim]!.exited()
  process.kill(pids[1]!, 'SIGKILL')
  await expect.poll(worker.answering, SOON).not.toContain(victim)
  const after = await worker.settlesOn(2)

  hosts[victim] = await hosts[victim]!.restart()
  await expect.poll(hosts[victim].log, SOON).toContain('layer worker: the app is stopped')
  expect(await worker.settlesOn(2)).toEqual(after)
  expect(await worker.pidOn(survivor)).toBe(pids[0])
  await expect
    .poll(() => appView(hosts[0], 'worker'), SOON)
    .toMatchObject({ healthy: 2, hosts: after.map(at => ({ name: `n${at}` })) })
})

test('no request fails while a host that runs one of two replicas is drained', async () => {
  const [from] = await worker.settlesOn(2)
  const failures = await worker.failuresDuring(async () => {
    expect(await hosts[0].ctl('node', 'drain', `n${from}`, '--reason', 'maintenance')).toMatchObject({
      code: 0,
      stderr: '',
    })
    expect(await worker.settlesOn(2)).not.toContain(from)
    await ctl('node', 'undrain', `n${from}`)
  })
  expect(failures).toEqual([])
})

test('rejects an unsatisfiable placement without stopping any replica', async () => {
  const pids = async (): Promise<number[]> => Promise.all((await worker.answering()).map(worker.pidOn))
  const before = await pids()
  for (const [placement, message] of [
    [{ tags: { disk: 'ssd' } }, 'the placement (disk=ssd) matches no host'],
    [{ replicas: 5 }, 'cannot place 5 replicas: only 4'],
    [{ hosts: ['n1', 'n9'] }, 'has no host named n9'],
  ] as const) {
    const { code, stderr } = await worker.deploy({ placement })
    expect(stderr).toContain(message)
    expect(code).not.toBe(0)
  }
  expect(await pids()).toEqual(before)
})

test('scale adds and removes replicas without restarting any', async () => {
  const before = await Promise.all((await worker.answering()).map(worker.pidOn))
  const failures = await worker.failuresDuring(async () => {
    await ctl('scale', 'worker', '4')
    const all = await Promise.all((await worker.settlesOn(4)).map(worker.pidOn))
    expect(all).toEqual(expect.arrayContaining(before))
    await ctl('scale', 'worker', '1')
    expect(all).toContain(await worker.pidOn((await worker.settlesOn(1))[0]!))
  })
  expect(failures).toEqual([])
})

test.runIf(FULL)(
  "draining the host of an app's only replica drops no requests, and a pending drain can be cancelled",
  async () => {
    const [from] = (await worker.settlesOn(1)) as [number]
    const pid = await worker.pidOn(from)
    const assigned = async (): Promise<number> => (await appView(hosts[0], 'worker')).hosts.length
    const failures = await worker.failuresDuring(async () => {
      writeFileSync(worker.hold, '')
      await ctl('node', 'drain', `n${from}`, '--reason', 'maintenance', '--detach')
      await expect.poll(assigned, SOON).toBe(2)
      expect(await ctl('rollout', 'explain', `n${from}`)).toContain('moving worker to other hosts first')
      await ctl('node', 'undrain', `n${from}`)
      await expect.poll(assigned, SOON).toBe(1)
      expect(await worker.pidOn(from)).toBe(pid)

      rmSync(worker.hold)
      await ctl('node', 'drain', `n${from}`, '--reason', 'maintenance')
      expect(await worker.answering()).not.toContain(from)
      await ctl('node', 'undrain', `n${from}`)
    })
    expect(failures).toEqual([])
    expect(await worker.settlesOn(1)).not.toContain(from)
  },
)

test.runIf(FULL)(
  'an app with a failover time follows its placement tag to another host, and DNS returns only one instance',
  async () => {
    expectExit(await hosts[1]!.ctl('tags', '--set', 'role=db'), 0)
    await expect.poll(() => ctl('members', '--tag', 'role=db'), SOON).toContain('n1')
    const run = { ...database.run, command: `echo row >> "$FLEET_DATA/rows"; ${database.run.command}` }
    expectExit(await database.deploy({ run, placement: { tags: { role: 'db' }, failover: '1m' } }), 0)
    expect(await database.settlesOn(1)).toEqual([1])

    expectExit(await hosts[1]!.ctl('tags', '--delete', 'role'), 0)
    expectExit(await hosts[2]!.ctl('tags', '--set', 'role=db'), 0)
    await expect.poll(database.answering, SOON).toEqual([2])
    expect(await database.settlesOn(1)).toEqual([2])

    await expect.poll(() => ctl('why', 'n1'), SOON).toMatch(/stopped database.*placed on other hosts/)
    hosts[1] = await hosts[1]!.restart()
    expect((await hosts[1].ctl('logs', 'database', '--node', 'n1')).stdout).toContain('database has started')
    expect(dataOn(1)).toBe('row\n')
  },
)

test.runIf(FULL)(
  'status explains that a replica with "failover: never" stays on a host that has lost its required tag',
  async () => {
    const pinned = await testApp(box, hosts, 'pinned')
    expectExit(await hosts[3]!.ctl('tags', '--set', 'disk=ssd'), 0)
    await expect.poll(() => ctl('members', '--tag', 'disk=ssd'), SOON).toContain('n3')
    expectExit(await pinned.deploy({ placement: { replicas: 1, tags: { disk: 'ssd' }, failover: 'never' } }), 0)

    expectExit(await hosts[3]!.ctl('tags', '--delete', 'disk'), 0)
    await expect.poll(() => ctl('status', 'pinned'), SOON).toContain('pinned stays on n3, which no longer matches')
    expect(await pinned.answering()).toEqual([3])
    expectExit(await hosts[3]!.ctl('tags', '--set', 'disk=ssd'), 0)
    expect(await pinned.settlesOn(1)).toEqual([3])
    await ctl('undeploy', 'pinned')
  },
)

test.runIf(FULL)(
  "a host that changes its group stops the old group's app, keeps its data and frees its port",
  async () => {
    hosts[2] = await hosts[2]!.restart({ group: 'edge' })
    expect(await database.answering()).toEqual([])
    await expect.poll(() => ctl('members', '--group', 'edge'), SOON).toContain('n2')
    const proxy = await testApp(box, hosts, 'proxy', database.port)
    expectExit(await proxy.deploy({ group: 'edge' }), 0)
    expect(await proxy.settlesOn(1)).toEqual([2])
    expect(await inDns(hosts[0], 'database')).toEqual([])
    expect(dataOn(2)).toBe('row\n')
  },
)

test.runIf(FULL)(
  '--purge deletes the data that a moved replica left behind, except on hosts that left the group',
  async () => {
    await ctl('undeploy', 'database', '--purge')
    expect(() => dataOn(1)).toThrow(/ENOENT/)
    expect(dataOn(2)).toBe('row\n')
  },
)

test('a host moves its replica before leaving, but a drain only warns if the replica has nowhere to go', async () => {
  expectExit(await worker.deploy({ placement: { replicas: 1, hosts: ['n1', 'n3'] } }), 0)
  const [from] = (await worker.settlesOn(1)) as [number]
  const to = from === 1 ? 3 : 1
  const failures = await worker.failuresDuring(async () => {
    expectExit(await hosts[from]!.ctl('leave'), 0)
    await hosts[from]!.exited()
  })
  expect(failures).toEqual([])
  expect(await worker.settlesOn(1)).toEqual([to])

  const logged = hosts[to]!.log().length
  expect(await hosts[0].ctl('node', 'drain', `n${to}`, '--reason', 'maintenance')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('no other host serves worker'),
  })
  expect((await database.deploy({ placement: { replicas: 1, hosts: [`n${to}`] } })).stderr).toContain(
    `out of service: n${to}`,
  )
  expect(hosts[to]!.log().slice(logged)).not.toContain('"event":"evacuating"')
  await expect.poll(() => inDns(hosts[0], 'worker'), SOON).toEqual([])
})
