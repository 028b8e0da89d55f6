import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView, MembersResult } from '../../protocol/index.ts'
import { deploy, expectExit, PATIENT } from '../process/deploy/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'

let box: Sandbox
let current: Daemon
let old: Daemon

const release = (through: Daemon, version: string, run = {}, more = {}) => {
  const file = { name: 'shop', run: { command: 'exec sleep 3600', ...run }, ...more }
  return deploy(through, join(box.dir, 'shop'), file, '--version', version)
}

async function running(): Promise<string[]> {
  const { apps } = await current.json<{ apps: AppView[] }>('status')
  return apps.flatMap(({ hosts }) => hosts.map(({ name, version, health }) => `${name} ${version} ${health}`)).sort()
}

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  const hosts = await box.fleet(2, index => ({
    group: 'web',
    ...(index === 0 ? { flags: ['--tag', 'age=new'] } : { program: V0_3.fleetd }),
  }))
  ;[current, old] = hosts as [Daemon, Daemon]
  for (const host of hosts)
    await eventually('both members to be known', async () => {
      const { members } = await host.json<MembersResult>('members')
      return members.filter(({ features }) => features?.includes('releases')).length === 2
    })
  expectExit(await release(current, 'v1'), 0)
})
afterAll(() => box?.close())

test.each([
  ['run.network', { network: 'private' }, {}],
  ['stack', {}, { stack: 'mall' }],
])('a group with fleetd 0.3 refuses %s by name, through either daemon', async (_key, run, more) => {
  for (const through of [current, old]) {
    const result = await release(through, 'v2', run, more)
    expectExit(result, 5)
    expect(result.stderr).toMatch(/n0: "network: private" needs a newer fleetd .*upgrade n1/)
    expect(result.stderr).toMatch(/n1: .*network.*upgrade fleetd/)
  }
})

test('it does so also if the app would not run on the old host', async () => {
  const result = await release(
    current,
    'v2',
    { network: 'private' },
    { rollout: { ...PATIENT, select: { age: 'new' } } },
  )
  expectExit(result, 5)
  expect(result.stderr).toMatch(/needs a newer fleetd .*upgrade n1/)
})

test('it refuses run.domains by name, and adds no ingress', async () => {
  const run = { services: { shop: { port: 3000 } }, domains: ['shop.internal'] }
  for (const through of [current, old]) {
    const result = await release(through, 'v2', run)
    expectExit(result, 5)
    expect(result.stderr).toMatch(/n0: "domains" needs a newer fleetd .*upgrade n1/)
    expect(result.stderr).toMatch(/n1: .*domains.*upgrade fleetd/)
  }
})

test('a host with fleetd 0.3 refuses the data section by name, and the data commands', async () => {
  const result = await release(current, 'v2', {}, { data: { snapshots: { every: '1h' } } })
  expectExit(result, 5)
  expect(result.stderr).toMatch(/n1: .*data.*upgrade fleetd/)
  expect((await current.ctl('data', 'snapshot', 'shop')).stderr).toMatch(/on n1 is too old for this command/)
  expect((await old.ctl('data', 'list', 'shop')).stderr).toMatch(/too old for snapshots; upgrade it/)
})

test('the group goes on as before, and takes "network: host"', async () => {
  expect(await running()).toEqual(['n0 shop:v1 passing', 'n1 shop:v1 passing'])
  expectExit(await release(current, 'v2', { network: 'host' }), 0)
  expect(await running()).toEqual(['n0 shop:v2 passing', 'n1 shop:v2 passing'])
  for (const host of [current, old]) expect((await host.ctl('doctor')).stdout).not.toMatch(/(problem|warning) +private/)
})
