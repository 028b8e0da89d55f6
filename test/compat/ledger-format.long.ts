import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { LedgerView } from '../../protocol/index.ts'
import { deployOf, gate, POLL, running, startsOf } from '../process/apps/support.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson } from '../support/http.ts'
import { votersBecome } from '../support/voters.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_1, V0_2 } from './old-build.ts'
import { isAlive, isGarbled, membersThat, type Operator, operator } from './support.ts'

// Upgrades three fleetd 0.2 hosts that have two apps, a paused rollout and an outstanding permit. The tests run in
// order.

vi.setConfig({ hookTimeout: 400_000 })

const AT_ONCE = { rollout: { strategy: 'at-once' } }

let box: Sandbox
let hosts: Daemon[]
let ctl: Operator
let ctl01: Operator
let ctl02: Operator
let before: object

const ledger = (): Promise<LedgerView> => getJson(hosts[0]!, '/v1/ledger/web')
const programs = (): object[] =>
  ['shop', 'worker'].map(app => ({ starts: hosts.map(host => startsOf(host, app)), running: running(hosts, app) }))

async function state(): Promise<object> {
  const { generation, phase, permits, targets, perApp = false } = await ledger()
  const held = permits.map(({ token, node, kind }) => ({ token, node, kind }))
  return { generation, phase, held, targets, perApp, programs: programs() }
}

beforeAll(async () => void (await Promise.all([V0_1, V0_2].map(buildRelease))), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(3, () => ({ group: 'web', program: V0_2.fleetd }))
  ctl = operator(FLEETCTL, box, hosts[0]!)
  ctl01 = operator(V0_1.fleetctl, box, hosts[0]!)
  ctl02 = operator(V0_2.fleetctl, box, hosts[0]!)
  await membersThat(ctl02, 3, isAlive)
  for (const version of ['v0', 'v1', 'v2']) await ctl02.json(...deployOf(box, 'shop', version, AT_ONCE))
  await ctl02.json(...deployOf(box, 'worker', 'v1', AT_ONCE))
  await votersBecome(hosts[0]!, 3)
  const slow = { check: gate(box, 'worker').isOpen, rollout: { deadline: '20m' } }
  await ctl02.json(...deployOf(box, 'worker', 'v2', slow), '--detach')
  await eventually('one host to start worker:v2', () => running(hosts, 'worker').includes('v2'), { seconds: 60 })
  await ctl02.json('rollout', 'pause')
  before = await state()
  expect(before).toMatchObject({ phase: 'paused', held: [{ kind: 'replace' }] })
})
afterAll(() => box?.close())

/** Upgrades host `at` and checks that the group's state is unchanged. Hosts must be upgraded in index order. */
async function upgrade(at: number): Promise<void> {
  hosts[at] = await hosts[at]!.restart({ program: FLEETD })
  await membersThat(ctl, at + 1, member => isAlive(member) && member.features?.includes('app-ledger') === true)
  await expect.poll(state, POLL).toEqual(before)
}

async function expectOldFleetctlsToRead(): Promise<void> {
  const reads = ['members', 'rollout list', 'rollout history', 'rollout explain n1', 'ledger show']
  for (const [old, lines] of [
    [ctl01, reads],
    [ctl02, [...reads, 'status']],
  ] as const) {
    for (const line of lines) {
      const result = await old.run(...line.split(' '))
      expectExit(result, 0)
      expect(isGarbled(result.stdout), `${line}: ${result.stdout}`).toBe(false)
    }
    const { generation, phase } = await ledger()
    expect(await old.json('rollout', 'status')).toMatchObject({ generation, phase })
  }
}

test('rejects replica counts and concurrent rollouts while some hosts in the group run fleetd 0.2', async () => {
  await upgrade(0)
  expectExit(await ctl.run(...deployOf(box, 'cart', 'v1')), 6)
  for (const args of [deployOf(box, 'cart', 'v1', { placement: { replicas: 1 } }), ['scale', 'shop', '2']]) {
    const refused = await ctl.run(...args)
    expectExit(refused, 5)
    expect(refused.stderr.match(/\bn\d\b/g)?.sort()).toEqual(['n1', 'n2'])
  }
  expect(await state()).toEqual(before)
})

test('an upgrade from 0.2 restarts no program, and keeps a paused rollout, its permit and the ledger format', async () => {
  await upgrade(1)
  await upgrade(2)
  await expectOldFleetctlsToRead()
  expect(await state()).toEqual(before)
})

test("a deploy migrates the ledger to the per-app format without affecting another app's paused rollout", async () => {
  const [{ permits }, untouched] = [await ledger(), programs()]
  expectExit(await ctl.run(...deployOf(box, 'cart', 'v1', AT_ONCE)), 0)
  expect(running(hosts, 'cart')).toEqual(['v1', 'v1', 'v1'])
  expect(await ledger()).toMatchObject({ perApp: true, permits: [{ ...permits[0], app: 'worker' }] })
  expect(await ctl.json('rollout', 'status', '--app', 'worker')).toMatchObject({ phase: 'paused' })
  await expectOldFleetctlsToRead()
  expect(programs()).toEqual(untouched)
})

test('resumes and completes a rollout that was paused under fleetd 0.2', async () => {
  gate(box, 'worker').open()
  await ctl.json('rollout', 'resume', '--app', 'worker')
  await expect.poll(() => getJson(hosts[0]!, '/v1/rollouts/web?app=worker'), POLL).toMatchObject({ phase: 'done' })
  for (const host of hosts) expect(startsOf(host, 'worker')).toMatchObject([{ version: 'v1' }, { version: 'v2' }])
  expect(await ledger()).toMatchObject({ permits: [] })
})

test('rolls back to a release that was deployed before the ledger format was migrated', async () => {
  expectExit(await ctl.run('rollback', 'shop'), 0)
  expect(running(hosts, 'shop')).toEqual(['v1', 'v1', 'v1'])
  // v0 is no longer unpacked on any host, so this rollback must look up v0 in the migrated ledger's history.
  expectExit(await ctl.run('rollback', 'shop', '--to', 'v0'), 0)
  expect(running(hosts, 'shop')).toEqual(['v0', 'v0', 'v0'])
})

test('after the ledger migration, fleetctl 0.2 can deploy and roll back, and 0.1 can roll out and undo', async () => {
  await ctl02.json(...deployOf(box, 'shop', 'v3', AT_ONCE))
  await ctl02.json('rollback', 'worker')
  expect(running(hosts, 'worker')).toEqual(['v1', 'v1', 'v1'])
  await ctl01.json(...['rollout', 'start', '--layer', 'shop', '--image', 'shop:v2', '--min-healthy', '200ms'])
  expect(running(hosts, 'shop')).toEqual(['v2', 'v2', 'v2'])
  await ctl01.json('rollout', 'undo')
  await expect.poll(() => running(hosts, 'shop'), POLL).toEqual(['v3', 'v3', 'v3'])
})
