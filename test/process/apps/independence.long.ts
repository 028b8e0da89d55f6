import { chmodSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView, LedgerView, RolloutStatusView } from '../../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { expectExit, IMPATIENT, webFleet } from '../deploy/fleet.ts'
import { deployOf, gate, POLL, type ReleaseOptions, running, startsOf } from './support.ts'

// Tests several apps on five hosts. The drain test must run first, because a drain has to respect the budget of every
// deployed app, including apps that other tests leave behind.

const AT_ONCE = { strategy: 'at-once' }
const THREE_HOSTS = { hosts: ['n0', 'n1', 'n2'] }

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 5)
})
afterAll(() => box?.close())

const ctl = (...args: string[]): Promise<CtlResult> => hosts[0].ctl(...args)
const deploy = (app: string, version: string, options: ReleaseOptions = {}, ...flags: string[]): Promise<CtlResult> =>
  ctl(...deployOf(box, app, version, options), ...flags)
const everywhere = (version: string): string[] => hosts.map(() => version)
const rolloutOf = (app: string): Promise<RolloutStatusView> => getJson(hosts[0], `/v1/rollouts/web?app=${app}`)
const statusOf = async (app: string): Promise<AppView | undefined> =>
  (await getJson<{ apps: AppView[] }>(hosts[0], `/v1/apps?app=${app}`)).apps[0]
const permits = async (): Promise<LedgerView['permits']> =>
  (await getJson<LedgerView>(hosts[0], '/v1/ledger/web')).permits

test('allows draining a host only if every app on it has disruption budget left', async () => {
  const database = await deploy('database', 'v1', { placement: THREE_HOSTS, rollout: { maxUnavailable: 1 } })
  expectExit(database, 0)
  expect(database.stdout.trim().split('\n').length, database.stdout).toBeLessThanOrEqual(12)
  expectExit(await deploy('exporter', 'v1', { rollout: { maxUnavailable: 2 } }), 0)
  await expect.poll(() => statusOf('exporter'), POLL).toMatchObject({ healthy: 5 })
  const drain = (name: string) => ctl('node', 'drain', name, '--reason', 'new disk')

  expectExit(await drain('n1'), 0)
  expect(await drain('n2')).toMatchObject({ code: 5, stderr: expect.stringContaining('database') })
  expectExit(await drain('n3'), 0)
  expect(await drain('n4')).toMatchObject({ code: 5, stderr: expect.stringContaining('exporter') })
  expect(await permits()).toMatchObject([{ name: 'n1' }, { name: 'n3' }])
  for (const name of ['n1', 'n3']) expectExit(await ctl('node', 'undrain', name), 0)
})

test('stops an app whose first release fails, even if it was deployed with --detach', async () => {
  const broken = { script: 'echo no queue configured; exec sleep 3600', check: 'false', rollout: IMPATIENT }
  expectExit(await deploy('worker', 'v0', broken, '--detach'), 0)
  await expect.poll(() => rolloutOf('worker'), POLL).toMatchObject({ stopped: true, cause: { code: 'host-failed' } })
  await expect.poll(() => running(hosts, 'worker'), POLL).toEqual([])
  await expect.poll(permits, POLL).toEqual([])
  expect(hosts.flatMap(host => startsOf(host, 'worker'))).toHaveLength(1)
  expect((await ctl('logs', 'worker')).stdout).toContain('no queue configured')

  expectExit(await deploy('worker', 'v1', { rollout: AT_ONCE }), 0)
  expect(running(hosts, 'worker')).toEqual(everywhere('v1'))
})

test('an app is deployed and rolled back while another is being deployed', async () => {
  expectExit(await deploy('worker', 'v1', { rollout: AT_ONCE }), 0)
  const ready = gate(box, 'shop')
  const slow = deploy('shop', 'v1', { check: ready.isOpen, rollout: { maxUnavailable: 3, deadline: '5m' } })
  await expect.poll(() => running(hosts, 'shop'), POLL).toHaveLength(3)

  expectExit(await deploy('worker', 'v2', { rollout: AT_ONCE }), 0)
  expect(running(hosts, 'worker')).toEqual(everywhere('v2'))
  expectExit(await ctl('rollback', 'worker'), 0)
  expect(running(hosts, 'worker')).toEqual(everywhere('v1'))
  expectExit(await deploy('shop', 'second'), 6)

  expect(await rolloutOf('shop')).toMatchObject({ phase: 'rolling', ok: 0 })
  ready.open()
  expectExit(await slow, 0)
  expect(running(hosts, 'shop')).toEqual(everywhere('v1'))
})

test('rolls back only the broken one of three concurrent deploys, without blocking the others', async () => {
  expectExit(await deploy('exporter', 'v1', { rollout: AT_ONCE }), 0)
  // The broken program ignores SIGTERM until `exit.open()`, so its rollout cannot end before the other two.
  const exit = gate(box, 'exporter')
  const script = `trap '' TERM; until ${exit.isOpen}; do sleep 0.2; done`
  const broken = deploy('exporter', 'v2', { script, check: 'false', rollout: IMPATIENT })
  const good = ['shop', 'worker']
  const results = await Promise.all(
    good.map((app, at) => hosts[at + 1]!.ctl(...deployOf(box, app, 'v3', { rollout: { maxUnavailable: 2 } }))),
  )
  for (const result of results) expectExit(result, 0)
  await expect.poll(() => running(hosts, 'exporter'), POLL).toEqual(['v1', 'v1', 'v1', 'v1', 'v2'])

  exit.open()
  expectExit(await broken, 3)
  await expect.poll(() => running(hosts, 'exporter'), POLL).toEqual(everywhere('v1'))
  expect(await rolloutOf('exporter')).toMatchObject({ phase: 'rolled-back', failed: 1 })
  for (const app of good) expect(running(hosts, app)).toEqual(everywhere('v3'))
})

test('retrying a failed first deploy resets the health deadline', async () => {
  // As in etcd, an instance of this app is healthy only once a majority of instances run and have elected a leader.
  const members = join(box.dir, 'members')
  mkdirSync(members)
  chmodSync(members, 0o777)
  const elected = gate(box, 'election')
  const cluster = {
    script: `ln -s /proc/$$ ${members}/$$; exec sleep 3600`,
    check: `test "$(find -L ${members}/* -maxdepth 0 -type d | wc -l)" -ge 3 && ${elected.isOpen}`,
  }
  expectExit(await deploy('cluster', 'v1', { ...cluster, rollout: IMPATIENT }), 1)
  await expect.poll(() => running(hosts, 'cluster'), POLL).toEqual([])

  // Unlike `deploy`, `rollout start` leaves the failed program running.
  const start = ['rollout', 'start', '--layer', 'cluster', '--image', 'cluster:v1', '--force', '--detach']
  expectExit(
    await ctl(...start, '--max-unavailable', '1', '--max-failed', '1', '--min-healthy', '200ms', '--deadline', '1s'),
    0,
  )
  await expect.poll(() => rolloutOf('cluster'), POLL).toMatchObject({ phase: 'paused', failed: 1 })
  expect(running(hosts, 'cluster')).toEqual(['v1'])

  const retry = deploy('cluster', 'v1', { ...cluster, rollout: AT_ONCE }, '--force')
  await expect.poll(() => running(hosts, 'cluster'), POLL).toEqual(everywhere('v1'))
  expect(await rolloutOf('cluster')).toMatchObject({ phase: 'rolling', ok: 0, failed: 0 })
  elected.open()
  expectExit(await retry, 0)
  await expect.poll(() => statusOf('cluster'), POLL).toMatchObject({ onTarget: 5, healthy: 5, rollout: null })
})
