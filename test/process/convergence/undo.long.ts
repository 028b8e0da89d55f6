import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { expectExit, writeFiles } from '../deploy/fleet.ts'
import { type Group, startGroup } from './group.ts'

// Each test starts with both hosts on v1.

let box: Sandbox
let group: Group
beforeAll(async () => {
  box = await sandbox()
  group = await startGroup(box, 2)
  await group.roll('v1')
})
afterAll(() => box.close())

test.each([
  ['rollout', 'undo'],
  ['rollback', 'app'],
])(
  '"%s %s" reverts all hosts if two --select rollouts, one still active, gave them the same image',
  async (...command) => {
    await group.roll('v2', '--select', 'place=0')
    await group.roll('v2', '--select', 'place=1', '--analysis', '1h', '--detach')
    await group.untilPhase('soaking')
    expectExit(await group.ctl(...command), 0)
    await group.untilPhase('done')
    await group.untilRunning('v1', 'v1')
  },
)

test('undo during a restart cancels only the restart, but after a restart restores the previous image', async () => {
  await group.roll('v3')
  // Drain a host to use up the budget, so that the restart cannot finish.
  await group.drain('n1')
  expectExit(await group.ctl('restart', 'app', '--detach'), 0)
  expectExit(await group.ctl('rollout', 'undo'), 0)
  expect(await group.untilPhase('rolled-back')).toMatchObject({ image: { version: 'shop:v3' } })
  expectExit(await group.ctl('node', 'undrain', 'n1'), 0)

  expectExit(await group.ctl('restart', 'app', '--node', 'n1'), 0)
  expectExit(await group.ctl('rollout', 'undo'), 0)
  await group.untilRunning('v1', 'v1')
})

test('after 17 rollouts of one irreversible image, undo restores the image before it, only with --force', async () => {
  const source = writeFiles(`${box.dir}/v4`, { version: 'v4' })
  expectExit(await group.ctl('image', 'build', source, '--name', 'shop', '--version', 'v4', '--irreversible'), 0)
  for (let repeats = 0; repeats < 17; repeats++) await group.roll('v4')
  expect((await group.ctl('rollout', 'history')).stdout.match(/shop:v\d/g)).toHaveLength(16)
  for (const command of [
    ['rollout', 'undo'],
    ['rollback', 'app'],
  ])
    expect(await group.ctl(...command)).toMatchObject({
      code: 5,
      stderr: expect.stringContaining('shop:v4 is marked irreversible; use --force to go back to shop:v1'),
    })
  expectExit(await group.ctl('rollout', 'undo', '--force'), 0)
  await group.untilRunning('v1', 'v1')
})
