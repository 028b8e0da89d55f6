import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

let box: Sandbox
let hosts: Daemon[]
beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(4, () => ({ group: 'web' }))
})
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

test('a drained host that restarts in another group releases its permit in the old one', async () => {
  expect(await hosts[0]!.ctl('node', 'drain', 'n3', '--reason', 'moves')).toMatchObject({ code: 0 })
  const moved = await hosts[3]!.restart({ group: 'db' })
  expect(await moved.json('info')).toMatchObject({ group: 'db' })
  await eventually('the permit to be given back', async () => (await permits()).length === 0)
})
