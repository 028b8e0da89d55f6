import { spawnSync } from 'node:child_process'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

let box: Sandbox
let hosts: Daemon[]
beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(4, () => ({ group: 'web' }))
}, 60_000)
afterAll(() => box?.close())

const permits = async (): Promise<unknown[]> =>
  (await hosts[0]!.json<{ permits: unknown[] }>('ledger', 'show', 'web')).permits

test('writing off a dead, drained host frees its permit, even if the group has never had a rollout', async () => {
  expect(await hosts[0]!.ctl('node', 'drain', 'n2', '--reason', 'new memory')).toMatchObject({ code: 0 })
  hosts[2]!.kill('SIGKILL')
  expect(await permits()).toMatchObject([{ name: 'n2', kind: 'drain' }])
  expect(await hosts[0]!.ctl('rollout', 'pause', '--group', 'web')).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('group web has had no rollout yet'),
  })
  expect(await hosts[0]!.ctl('node', 'write-off', 'n2', '--reason', 'burnt')).toMatchObject({
    code: 0,
    stdout: 'n2 is written off\n',
  })
  expect(await permits()).toEqual([])
})

test('the daemon refuses to start with a different --group until its host is undrained', async () => {
  const drained = hosts[3]!
  expect(await hosts[0]!.ctl('node', 'drain', 'n3', '--reason', 'moves')).toMatchObject({ code: 0 })
  drained.kill('SIGTERM')
  await drained.exited()
  const flags = ['--data-dir', drained.dir, '--listen', '127.0.0.1:0', '--no-mdns', '--group', 'db']
  const refused = spawnSync(process.execPath, [FLEETD, ...flags], { encoding: 'utf8' })
  expect(refused).toMatchObject({ status: 6, stderr: expect.stringContaining('holds a permit of group web') })
  const back = await drained.restart()
  expect(await back.ctl('node', 'undrain', 'n3')).toMatchObject({ code: 0 })
  await eventually('the permit to be given back', async () => (await permits()).length === 0)
  const moved = await back.restart({ group: 'db' })
  expect(await moved.json('info')).toMatchObject({ group: 'db' })
})
