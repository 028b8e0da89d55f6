import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { formatKeyFile, generateKeyPair } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { deployScript, holdersOfNewest, processesOf, RARELY, succeeds, takeSnapshot } from '../data/support.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView } from '../placement/support.ts'
import { deployOf, POLL, running } from './support.ts'

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
})
afterAll(() => box?.close())

const ctl = (...args: string[]) => succeeds(hosts[0], ...args)

async function kill(at: number): Promise<void> {
  hosts[at]!.kill('SIGKILL')
  await untilAlive(hosts[0], 2)
}

async function revive(at: number): Promise<void> {
  hosts[at] = await hosts[at]!.restart()
  await untilAlive(hosts[0], 3)
}

async function changePolicy(change: (policy) => object): Promise<string> {
  const file = join(box.dir, 'policy.yaml')
  writeFileSync(file, stringify(change(parse(await ctl('policy', 'show', '--yaml')))))
  return file
}

test('an app whose only host is down is stopped when that returns, with nobody watching', async () => {
  await ctl(...deployOf(box, 'lone', 'v1', { placement: { hosts: ['n2'] } }))
  await kill(2)
  await expect.poll(async () => (await appView(hosts[0], 'lone')).hosts[0]!.reachable, POLL).toBe(false)
  await ctl('stop', 'lone', '--detach')
  await revive(2)
  await expect.poll(async () => (await appView(hosts[0], 'lone')).stopped?.version, POLL).toBe('lone:v1')
  expect(running(hosts, 'lone')).toEqual([])
})

test.skipIf(lacks('restic'))('a stopped app fails over to its snapshot only once it is to start', async () => {
  const file = { data: RARELY, placement: { replicas: 1, hosts: ['n1', 'n2'], failover: '10s' } }
  for (const name of ['db', 'witness']) {
    expectExit(await deployScript(box, hosts[0], name, 'echo row >>table', file), 0)
    await expect.poll(async () => (await appView(hosts[0], name)).data, POLL).toBeDefined()
  }
  await ctl('stop', 'db')
  for (const name of ['db', 'witness']) {
    await ctl('move', name, '--to', 'n2')
    await takeSnapshot(hosts[0], name)
    await expect.poll(() => holdersOfNewest(hosts[0], name), POLL).toContain('n1')
  }
  const hostsOf = async (app: string) => (await appView(hosts[0], app)).hosts.map(({ name }) => name)
  await kill(2)
  await expect.poll(() => processesOf(hosts[1]!, 'witness'), POLL).not.toEqual([])
  expect(await hostsOf('db')).toEqual(['n2'])

  expect((await hosts[0].ctl('start', 'db')).stderr).toContain('the app has failed over from it')
  expect(await hostsOf('db')).toEqual(['n1'])
  await ctl('start', 'db')
  expect(processesOf(hosts[1]!, 'db')).not.toEqual([])
  await revive(2)
})

test("in a protected group, a host stops an app only with an operator's consent", async () => {
  await ctl(...deployOf(box, 'shop', 'v1', { placement: { hosts: ['n0'] } }))
  await ctl('policy', 'apply', await changePolicy(policy => ({ ...policy, groups: { web: { protected: true } } })))
  await ctl('stop', 'shop', '--detach')
  await expect.poll(() => ctl('rollout', 'explain', 'n0'), POLL).toMatch(/shop.*consent/)
  expect(running(hosts, 'shop')).toEqual(['v1'])
  await ctl('node', 'consent', 'n0')
  await expect.poll(async () => (await appView(hosts[0], 'shop')).stopped, POLL).toBeDefined()
  await ctl('policy', 'apply', await changePolicy(policy => ({ ...policy, groups: {} })))
  await ctl('start', 'shop')
})

test("a stop needs as many operators' signatures as the policy says", async () => {
  const second = generateKeyPair()
  const [key, signed, plan] = ['second.key', 'policy.signed', 'stop.plan'].map(name => join(box.dir, name))
  writeFileSync(key, formatKeyFile(second), { mode: 0o600 })
  const file = await changePolicy(policy => ({
    ...policy,
    threshold: 2,
    operators: [...policy.operators, second.publicKey],
  }))
  await ctl('policy', 'apply', file, '--sign', signed)
  await ctl('--key', key, 'policy', 'approve', signed)

  expect(await hosts[0].ctl('stop', 'shop')).toMatchObject({ code: 5, stderr: expect.stringContaining('--sign') })
  await ctl('stop', 'shop', '--sign', plan)
  expect(running(hosts, 'shop')).toEqual(['v1'])
  expect(await ctl('rollout', 'approve', plan, '--dry-run')).toContain('stops shop')
  await ctl('--key', key, 'rollout', 'approve', plan)
  await expect.poll(() => running(hosts, 'shop'), POLL).toEqual([])
})
