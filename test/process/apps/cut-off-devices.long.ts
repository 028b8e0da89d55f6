import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, gate, POLL, type ReleaseOptions, running, startsOf } from './support.ts'

// Tests rollouts with `coordination: local` that fail on a device while it cannot reach its group's only voter
// (invariant I12).

const DEADLINE_MS = 8_000

let box: Sandbox
let shore: Daemon
let device: Daemon

const kill = (daemon: Daemon) => {
  daemon.kill('SIGKILL')
  return daemon.exited()
}
const bundleOf = (app: string, version: string) => join(box.dir, `${app}-${version}.bundle`)
const deploy = async (app: string, version: string, options: ReleaseOptions = {}) => {
  const rollout = { coordination: 'local', deadline: `${DEADLINE_MS}ms` }
  expectExit(await shore.ctl(...deployOf(box, app, version, { ...options, rollout }), '--detach'), 0)
  await shore.json('image', 'export', `${app}:${version}`, '--with-plan', '-o', bundleOf(app, version))
}
const reaches = (status: object) =>
  vi.waitFor(async () => expect(await getJson(shore, '/v1/rollouts/web?app=nav')).toMatchObject(status), POLL)
const runs = (app: string, version: string) => expect.poll(() => running([device], app), POLL).toEqual([version])
const denied = async () => (await shore.json('ledger', 'show', 'web')).denied

beforeEach(async () => {
  box = await sandbox()
  ;[shore, device] = await webFleet(box, 2, index => (index === 0 ? { group: 'shore' } : { class: 'intermittent' }))
  await deploy('nav', 'v1')
  await reaches({ phase: 'done' })
})
afterEach(() => box?.close())

test('after reconnecting, a device retries a release that failed its health check while offline', async () => {
  const uplink = gate(box, 'uplink')
  await deploy('nav', 'v2', { check: uplink.isOpen })
  await runs('nav', 'v2')
  await kill(shore)
  await runs('nav', 'v1')
  device = await device.restart()
  uplink.open()
  shore = await shore.restart()
  await reaches({ phase: expect.stringMatching(/done|rolled-back/) })
  expect(await denied()).toEqual([])
  await runs('nav', 'v2')
})

test('an offline device tries a broken release only once, and the release is denylisted on reconnection', async () => {
  await kill(device)
  await deploy('nav', 'v2', { check: 'false' })
  await kill(shore)
  device = await device.restart()
  await device.json('image', 'import', bundleOf('nav', 'v2'))
  await expect.poll(() => startsOf(device, 'nav').map(({ version }) => version), POLL).toEqual(['v1', 'v2', 'v1'])
  device = await device.restart()
  await sleep(2 * DEADLINE_MS)
  expect(startsOf(device, 'nav')).toHaveLength(3)
  shore = await shore.restart()
  await reaches({ phase: 'rolled-back', failed: 1 })
  expect(await denied()).toHaveLength(1)
  await runs('nav', 'v1')
})

test('an offline device installs the next release after a broken first release', async () => {
  await kill(device)
  await deploy('sonar', 'v1', { check: 'false' })
  await deploy('sonar', 'v2')
  await kill(shore)
  device = await device.restart()
  await device.json('image', 'import', bundleOf('sonar', 'v1'))
  await runs('sonar', 'v1')
  await device.ctl('image', 'import', bundleOf('sonar', 'v2'))
  await runs('sonar', 'v2')
})
