import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { votersBecome } from '../../support/voters.ts'
import { deployOf, POLL, startsOf } from '../apps/support.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'

// The tests run in order.

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]

beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
  await votersBecome(hosts[0], 3)
})
afterAll(() => box?.close())

async function run(...args: string[]): Promise<string> {
  const result = await hosts[0].ctl(...args)
  expectExit(result, 0)
  return result.stdout
}

test('scale leaves a replica with an open hotfix running, and the next release ends the hotfix', async () => {
  await run(...deployOf(box, 'shop', 'v1', { placement: { replicas: 2 } }))
  const { name } = (await hosts[0].json<{ apps: AppView[] }>('status', 'shop')).apps[0]!.hosts[0]!
  const patched = hosts.find(host => host.name === name)!
  await run('hotfix', 'start', name, '--layer', 'shop', '--ttl', '1h', '--reason', 'incident')
  await run('scale', 'shop', '3')
  expect(startsOf(patched, 'shop')).toHaveLength(1)
  expect((await patched.ctl('drift', name)).stdout).toContain('incident')
  await run(...deployOf(box, 'shop', 'v2', { placement: { replicas: 3, failover: '1m' } }))
  expect((await patched.ctl('drift', name)).stdout).not.toContain('incident')
})

test('without a quorum, status and doctor promise no move', async () => {
  for (const host of hosts.slice(1)) host.kill('SIGKILL')
  for (const command of ['status', 'doctor'])
    await expect
      .poll(async () => (await hosts[0].ctl(command)).stdout, POLL)
      .toContain('1 of 3 replicas; no replica can move without a quorum')
})

test('leave fails if it cannot hand over a ledger', async () => {
  const left = await hosts[0].ctl('leave')
  expect(left.stdout).toContain('voter role was not transferred')
  expectExit(left, 1)
})
