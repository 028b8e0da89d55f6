import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit } from '../deploy/fleet.ts'
import { type Group, startGroup } from './group.ts'

let box: Sandbox
let group: Group
beforeAll(async () => {
  box = await sandbox()
  group = await startGroup(box, 3)
  await group.roll('v1', '--strategy', 'at-once')
})
afterAll(() => box.close())

/** Runs the command that the rollout status suggests for the first host that blocks the rollout. */
async function runRemedy(): Promise<void> {
  const { blocked } = await group.status()
  expectExit(await group.ctl(...blocked!.hosts[0]!.remedy.replace(/.*fleetctl /, '').split(' ')), 0)
}

test('suggests a working fix when a drained host uses up the budget and blocks a rollout', async () => {
  await group.drain('n2')
  const rollout = group.ctl(...group.startArgs('v2'))
  await rollout.prints('the budget of 1 is used up: n2 is drained')
  await runRemedy()
  expectExit(await rollout, 0)
})

test('reports a dead host that blocks the rollout, and suggests a command to unblock it', async () => {
  group.hosts[2]!.kill('SIGKILL')
  await group.untilMember('n2', ({ status }) => status === 'failed')
  const named = /the budget of 1 is used up: n2 is down \(.*fleetctl force-leave n2\)/
  const args = group.startArgs('v3', '--deadline', '3s', '--progress-deadline', '1s')
  const rollout = group.ctl(...args)
  await rollout.prints('0 failed, 2 pending; the budget of 1 is used up: n2 is down')
  expect((await group.ctl('rollout', 'status')).stdout).toMatch(named)
  expect((await group.ctl('status')).stdout).toMatch(named)
  await eventually('n1 to name it', async () => named.test((await group.ctl('rollout', 'explain', 'n1')).stdout))

  expectExit(await rollout, 4)
  expect((await group.status()).reason).toMatch(/^nothing has moved for \d+ seconds$/)
  const { stdout } = await group.ctl('doctor')
  expect(stdout).toMatch(named)
  expect(stdout).not.toContain('rollout resume')
  await runRemedy()
  expect((await group.status()).blocked).toBeUndefined()
  await group.untilRunning('v3', 'v3')
  expectExit(await group.ctl('rollout', 'resume'), 0)
})
