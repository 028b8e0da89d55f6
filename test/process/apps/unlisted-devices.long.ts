import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { Imported } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { expectExit, untilAlive } from '../deploy/fleet.ts'
import { deployOf, POLL, type ReleaseOptions, running } from './support.ts'

// Tests rollouts with `coordination: local` on a device that joins while offline, so no plan lists it by name. Each
// test depends on the state left by the previous test.

let box: Sandbox
let shore: Daemon
let listed: Daemon
let device: Daemon

const kill = (daemon: Daemon) => {
  daemon.kill('SIGKILL')
  return daemon.exited()
}
const bundleOf = (app: string, version: string) => join(box.dir, `${app}-${version}.bundle`)
const deploy = async (app: string, version: string, options: ReleaseOptions = {}) => {
  const rollout = { coordination: 'local', ...options.rollout }
  expectExit(await shore.ctl(...deployOf(box, app, version, { ...options, rollout }), '--detach'), 0)
  await shore.json('image', 'export', `${app}:${version}`, '--with-plan', '-o', bundleOf(app, version))
}
const importPlan = async (app: string, version: string) => {
  const { stdout } = await device.ctl('--format', 'json', 'image', 'import', bundleOf(app, version))
  return (JSON.parse(stdout) as Imported).plans[0]
}
const invite = async () =>
  (await shore.json<{ token: string }>('invite', '--group', 'web', '--class', 'intermittent')).token
const runs = (app: string, ...versions: string[]) => expect.poll(() => running([device], app), POLL).toEqual(versions)
const isDone = (app: string) =>
  expect.poll(() => getJson(device, `/v1/rollouts/web?app=${app}`), POLL).toMatchObject({ phase: 'done' })

beforeAll(async () => {
  box = await sandbox()
  shore = await box.start({ name: 'shore', init: true, group: 'shore' })
  listed = await box.start({ name: 'listed', join: [await invite()], flags: ['--tag', 'hull=steel'] })
  await untilAlive(shore, 2)
  const value = join(box.dir, 'value')
  writeFileSync(value, 'hunter2')
  await shore.json('secret', 'set', 'KEY', '--group', 'web', '--from-file', value)
  for (const app of ['nav', 'radio', 'log']) await deploy(app, 'v1')
  await deploy('sonar', 'v1', { rollout: { select: { hull: 'steel' } } })
  await deploy('log', 'v2', { secrets: ['KEY'] })
  await deploy('nav', 'v2')
  await deploy('radio', 'v2')
  await vi.waitFor(() => expect(running([listed], 'radio')).toEqual(['v2']), POLL)

  const token = await invite()
  await Promise.all([shore, listed].map(kill))
  device = await box.start({ name: 'device' })
  expect((await device.ctl('join', token)).stderr).toContain('no member answered')
})
afterAll(() => box?.close())

test('a device that has never been online applies an imported plan only if the plan selects it', async () => {
  expect(await importPlan('nav', 'v1')).toMatchObject({ started: true })
  await runs('nav', 'v1')
  expect(await importPlan('radio', 'v2')).toMatchObject({ started: true })
  await isDone('radio')
  expect(await importPlan('sonar', 'v1')).toMatchObject({
    started: false,
    reason: expect.stringContaining('does not include this node, by name or selector'),
  })
})

test('keeps the old release and reports why if the device lacks a required secret', async () => {
  await importPlan('log', 'v1')
  await isDone('log')
  expect(await importPlan('log', 'v2')).toMatchObject({ started: true })
  await expect.poll(async () => (await device.ctl('status')).stdout, POLL).toMatch(/secret KEY/)
  expect(running([device], 'log')).toEqual(['v1'])
})

test('a device that comes online catches up on deploys and rollbacks', async () => {
  await kill(device)
  shore = await shore.restart()
  expectExit(await shore.ctl('rollout', 'undo', '--group', 'web', '--app', 'radio', '--detach'), 0)
  listed = await listed.restart()
  device = await device.restart()
  await runs('nav', 'v2')
  await runs('radio', 'v1')
  await runs('log', 'v2')
  await runs('sonar')
  expect(await shore.json('ledger', 'show', 'web')).toMatchObject({ denied: [] })
})
