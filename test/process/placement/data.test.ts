import { cpSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { erase } from '../../../rollout/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { testDatabase } from './database.ts'
import { appView, SOON } from './support.ts'

// Invariant D1 with real daemons. The tests share three hosts, and each has its own app.

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
})
afterAll(() => box.close())

async function ctl(...args: string[]): Promise<string> {
  const result = await hosts[0].ctl(...args)
  expectExit(result, 0)
  return result.stdout
}
const dataOf = (host: number, app: string): string => join(hosts[host]!.dir, 'data', app)
const untilSeenOn = (app: string, ...names: string[]) =>
  expect.poll(async () => (await appView(hosts[0], app)).data?.hosts, SOON).toEqual(names)
const problemOf = async (app: string): Promise<string> => {
  const { data, hosts: running } = await appView(hosts[0], app)
  return [data?.problem, ...running.map(({ problem }) => problem)].join('\n')
}

async function stop(host: number): Promise<void> {
  hosts[host]!.kill('SIGKILL')
  await hosts[host]!.exited()
}

/** Deletes the host's state but for `kept`, and joins it again under a new identity. */
async function reset(host: number, kept: string[], group = 'web'): Promise<void> {
  const { dir } = hosts[host]!
  const ids = await Promise.all(hosts.map(async each => (await each.json<{ id: string }>('info')).id))
  const id = ids[host]!
  // A voter that an earlier test erased must have been replaced, or this one would take the quorum with it.
  const voters = async () => (await hosts[0].json('ledger', 'show', 'web')).voters.map(({ node }) => node).sort()
  await expect.poll(voters, SOON).toEqual(ids.toSorted())
  await stop(host)
  for (const name of readdirSync(dir)) if (!kept.includes(name)) await erase(join(dir, name))
  hosts[host] = await hosts[host]!.restart({ group })
  await ctl('node', 'write-off', id, '--reason', 'reset', '--group', 'web')
  await untilAlive(hosts[0], 3)
}

test('data that cannot move needs a copy on the new host, or --allow-data-loss', async () => {
  const db = testDatabase(box, 'moved')
  const on = (host: string, ...flags: string[]) => db.deploy(hosts[0], { placement: { hosts: [host] } }, ...flags)
  expectExit(await on('n1'), 0)
  await untilSeenOn('moved', 'n1')

  await ctl('undeploy', 'moved')
  const refused = await on('n2')
  expectExit(refused, 5)
  expect(refused.stderr).toMatch(/moved would run without its data, which is on n1.*--allow-data-loss/s)
  expect(db.everStarted()).toEqual(['n1: web data from n1'])
  cpSync(dataOf(1, 'moved'), dataOf(2, 'moved'), { recursive: true })
  expectExit(await on('n2'), 0)
  await db.runsAs('n2: web data from n1')
  await untilSeenOn('moved', 'n2')

  // n1 still has its files, but they are outdated now, and a move puts them aside.
  writeFileSync(join(dataOf(2, 'moved'), 'newer'), '')
  expectExit(await on('n1'), 0)
  expect(readdirSync(dataOf(1, 'moved'))).toContain('newer')
  await untilSeenOn('moved', 'n1')
  expectExit(await on('n0', '--allow-data-loss'), 0)
  await db.runsAs('n0: web data from n0')

  await ctl('undeploy', 'moved', '--purge')
  expectExit(await on('n2'), 0)
  await db.runsAs('n2: web data from n2')
})

test.runIf(FULL)('an app that is undeployed as soon as its data is seen still belongs with that data', async () => {
  // The voters record data about once a second, so an undeploy comes first in only some of the rounds.
  for (const name of ['brief1', 'brief2', 'brief3', 'brief4']) {
    const db = testDatabase(box, name)
    expectExit(await db.deploy(hosts[0], { placement: { hosts: ['n1'] } }), 0)
    await expect.poll(async () => (await appView(hosts[0], name)).data?.hosts, { ...SOON, interval: 5 }).toEqual(['n1'])
    await ctl('undeploy', name)
    expectExit(await db.deploy(hosts[0], { placement: { hosts: ['n2'] } }), 5)
  }
})

test.runIf(FULL)('scaling down keeps the replica with the oldest data', async () => {
  // Without the ledger's record, the host with the lowest id would win a tie.
  const { members } = await hosts[0].json<{ members: { id: string; name: string }[] }>('members')
  const last = members.sort((a, b) => (a.id < b.id ? -1 : 1)).at(-1)!.name
  const db = testDatabase(box, 'scaled')
  expectExit(await db.deploy(hosts[0], { placement: { replicas: 1, hosts: [last], failover: 'never' } }), 0)
  expectExit(await db.deploy(hosts[0], { placement: { replicas: 1, failover: 'never' } }), 0)
  await untilSeenOn('scaled', last)
  await ctl('scale', 'scaled', '3')
  await expect.poll(async () => (await appView(hosts[0], 'scaled')).data?.hosts, SOON).toHaveLength(3)
  await ctl('scale', 'scaled', '1')
  await db.runsAs(`${last}: web data from ${last}`)
})

test.runIf(FULL)('while its tag is on the wrong host, an app with data waits for the right one', async () => {
  const [replica, plain] = [testDatabase(box, 'replica'), testDatabase(box, 'tagged')]
  const tagged = () => ctl('members', '--tag', 'role=db')
  expectExit(await hosts[1]!.ctl('tags', '--set', 'role=db'), 0)
  await expect.poll(tagged, SOON).toContain('n1')
  expectExit(await replica.deploy(hosts[0], { placement: { replicas: 1, tags: { role: 'db' } } }), 0)
  expectExit(await plain.deploy(hosts[0], { placement: { tags: { role: 'db' } } }), 0)
  // Neither file says that the app has data, so this is what the hosts have found on their disks.
  for (const app of ['replica', 'tagged'])
    await expect.poll(async () => (await appView(hosts[0], app)).placement?.failover, SOON).toBeNull()

  expectExit(await hosts[1]!.ctl('tags', '--delete', 'role'), 0)
  await plain.runsAs()
  expectExit(await hosts[2]!.ctl('tags', '--set', 'role=db'), 0)
  await expect.poll(() => problemOf('tagged'), SOON).toContain('held back because its data is on n1')
  expect(await ctl('status')).toMatch(/replica stays on n1, which no longer matches.*tagged waits for the host/s)
  const doctor = await hosts[0].ctl('doctor')
  expect(doctor).toMatchObject({ code: 1, stdout: expect.stringContaining('tagged waits for the host with its data') })

  expectExit(await hosts[2]!.ctl('tags', '--delete', 'role'), 0)
  expectExit(await hosts[1]!.ctl('tags', '--set', 'role=db'), 0)
  await plain.runsAs('n1: web data from n1')
  for (const db of [replica, plain]) expect(db.everStarted()).toEqual(['n1: web data from n1'])
  expect((await replica.deploy(hosts[0], { placement: { replicas: 1, tags: { role: 'db' } } })).stdout).toContain(
    'nothing to do',
  )
})

test('a program whose data is gone at boot is held back until the data returns, or an operator overrides that', async () => {
  const db = testDatabase(box, 'booted')
  expectExit(await db.deploy(hosts[0], { placement: { hosts: ['n2'] } }), 0)
  await untilSeenOn('booted', 'n2')
  const [data, away] = [dataOf(2, 'booted'), join(box.dir, 'unmounted')]
  const bootWithoutData = async (): Promise<void> => {
    await stop(2)
    db.kill()
    renameSync(data, away)
    hosts[2] = await hosts[2]!.restart()
    await expect
      .poll(() => problemOf('booted'), SOON)
      .toMatch(
        /did not start \(held back because .*booted had data, and is now empty or missing.*restart booted --allow-data-loss/,
      )
    await db.runsAs()
  }

  await bootWithoutData()
  renameSync(away, data)
  await db.runsAs('n2: web data from n2')

  await bootWithoutData()
  const refused = await hosts[0].ctl('restart', 'booted')
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringContaining('n2: held back') })
  expectExit(await hosts[0].ctl('run', 'booted', '--', 'true'), 5)
  await db.runsAs()
  await ctl('restart', 'booted', '--allow-data-loss')
  await db.runsAs('n2: web data from n2')
  rmSync(away, { recursive: true })
})

test.runIf(FULL)("a host that changes its group never runs one group's app on the other's data", async () => {
  const db = testDatabase(box, 'shared')
  const placement = { hosts: ['n2'] }
  expectExit(await db.deploy(hosts[0], { placement }), 0)
  await untilSeenOn('shared', 'n2')

  hosts[2] = await hosts[2]!.restart({ group: 'prod' })
  await expect.poll(() => ctl('members', '--group', 'prod'), SOON).toContain('n2')
  expectExit(await db.deploy(hosts[0], { group: 'prod', placement }), 0)
  await db.runsAs('n2: prod data from n2')

  hosts[2] = await hosts[2]!.restart({ group: 'web' })
  await db.runsAs('n2: web data from n2')
})

test.runIf(FULL)(
  'a host that is reset except for data/ stops its old programs, and starts each app once, on its data',
  async () => {
    const db = testDatabase(box, 'kept')
    expectExit(await db.deploy(hosts[0], { placement: { hosts: ['n1'] } }), 0)
    await untilSeenOn('kept', 'n1')
    await reset(1, ['data'])
    await expect.poll(async () => (await appView(hosts[0], 'kept')).healthy, SOON).toBe(1)
    await db.runsAs('n1: web data from n1')
  },
)

test('a new host with the name of a lost one does not start its app empty', async () => {
  const db = testDatabase(box, 'lost')
  const file = { placement: { hosts: ['n2'] } }
  expectExit(await db.deploy(hosts[0], file), 0)
  await expect.poll(async () => (await appView(hosts[0], 'lost')).placement?.failover, SOON).toBeNull()
  await reset(2, [])
  await expect.poll(() => problemOf('lost'), SOON).toContain('held back because its data is on n2 (gone)')
  await db.runsAs()
  expectExit(await db.deploy(hosts[0], file), 5)
  expectExit(await db.deploy(hosts[0], file, '--allow-data-loss'), 0)
  await db.runsAs('n2: web data from n2')
})
