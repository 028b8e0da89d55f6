import { afterAll, beforeAll, expect, test } from 'vitest'
import { scrape, total } from '../../../bench/fleet/counters.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit } from '../deploy/fleet.ts'
import { deployOf, POLL } from './support.ts'

let box: Sandbox
let hosts: Daemon[]
let outsider: Daemon
let output: string
beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(6, at => ({ group: at === 5 ? 'db' : 'web' }))
  outsider = hosts.pop()!
  await eventually('all members to be listed', async () => (await hosts[4]!.json('members')).members.length === 6)
  const deployed = await hosts[4]!.ctl(...deployOf(box, 'shop', 'v1', { rollout: { maxUnavailable: 3 } }))
  expectExit(deployed, 0)
  output = deployed.stdout + deployed.stderr
})
afterAll(() => box?.close())

const sumOver = async (daemons: Daemon[], series: string) =>
  (await Promise.all(daemons.map(scrape))).reduce((sum, samples) => sum + total(samples, series), 0)

test("a host outside the app's group learns the deployed version without receiving rollout gossip", async () => {
  const layers = async () =>
    (await outsider.json('members')).members.flatMap(({ layers }) =>
      layers.map(({ version, state }) => `${version} ${state}`),
    )
  await expect.poll(layers, POLL).toEqual(hosts.map(() => 'shop:v1 running'))
  expect(await sumOver([outsider], 'fleet_gossip_messages_total{topic="deltas"}')).toBeGreaterThan(hosts.length)
  expect(await sumOver([outsider], 'fleet_gossip_messages_total{topic="rollouts"}')).toBe(0)
  expect(await sumOver([outsider], 'fleet_network_received_bytes_total')).toBeGreaterThan(0)
})

test("a daemon subscribes to the progress of a rollout's hosts while fleetctl watches the rollout", async () => {
  for (const { name } of hosts) expect(output).toContain(`${name}: `)
  expect(await sumOver([hosts[4]!], 'fleet_requests_total{service="progress-subscribe"}')).toBeGreaterThanOrEqual(4)
})

test('metrics count Paxos rounds and gossiped ledger updates, and each update is under 2,000 bytes', async () => {
  expect(await sumOver(hosts, 'fleet_ledger_rounds_total{phase="accept"}')).toBeGreaterThan(0)
  for (const host of hosts) expect(await sumOver([host], 'fleet_ledger_notice_max_bytes')).toBeLessThan(2_000)
  expect(await sumOver(hosts, 'fleet_ledger_notices_total')).toBeGreaterThan(0)
})
