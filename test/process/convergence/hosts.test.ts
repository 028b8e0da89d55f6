import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { disruptions } from '../../support/disruptions.ts'
import { expectExit } from '../deploy/fleet.ts'
import { type Group, startGroup } from './group.ts'

// Each test depends on the state left by the previous test.

let box: Sandbox
let group: Group
beforeAll(async () => {
  box = await sandbox()
  group = await startGroup(box, 2)
  await group.roll('v1', '--strategy', 'at-once')
})
afterAll(() => box.close())

test('updates an unhealthy host before a healthy one if only one host may be down at a time', async () => {
  await group.breakCheck('n1')
  const seen = disruptions(group.hosts)
  seen.forget()
  await group.roll('v2')
  expect(seen.list().map(({ name }) => name)).toEqual(['n1', 'n0'])
})

test('undo also reverts a host that was added after the rollout', async () => {
  await group.add()
  await group.untilRunning('v2', 'v2', 'v2')
  expectExit(await group.ctl('rollout', 'undo'), 0)
  await group.untilRunning('v1', 'v1', 'v1')
})

test('a host that was down during a rollout takes a permit and updates on restart', async () => {
  const off = group.hosts[2]!
  off.kill('SIGKILL')
  await group.untilMember('n2', ({ status }) => status === 'failed')
  await group.roll('v3', '--max-unavailable', '2')
  group.hosts[2] = await off.restart()
  await group.untilRunning('v3', 'v3', 'v3')
  expect(disruptions([group.hosts[2]]).list()).toEqual([expect.objectContaining({ token: expect.any(Number) })])
})

test('a host that joins mid-rollout runs the old image, and gets the new one once the rollout ends', async () => {
  await group.roll('v2', '--max-unavailable', '2', '--analysis', '1h', '--detach')
  await group.add()
  await group.untilRunning('v2', 'v2', 'v2', 'v3')
  await group.untilPhase('soaking')
  expectExit(await group.ctl('rollout', 'promote'), 0)
  await group.untilRunning('v2', 'v2', 'v2', 'v2')
  expect((await group.ctl('doctor')).stdout).toContain('targets: every live member runs its target')
})
