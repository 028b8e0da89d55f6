import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { Imported, RolloutHistory } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { getJson } from '../../support/http.ts'
import { expectExit, IMPATIENT, webFleet } from '../deploy/fleet.ts'
import { deployOf, gate, POLL, type ReleaseOptions, running, startsOf } from './support.ts'

// Tests several apps with `coordination: local`, on one device that is online and another that stays offline.

let box: Sandbox
let shore: Daemon
let device: Daemon

const kill = (daemon: Daemon) => {
  daemon.kill('SIGKILL')
  return daemon.exited()
}
const deploy = async (app: string, version: string, options: ReleaseOptions = {}) => {
  const rollout = { coordination: 'local', ...options.rollout }
  expectExit(await shore.ctl(...deployOf(box, app, version, { ...options, rollout }), '--detach'), 0)
}
const order = async (verb: string, ...flags: string[]) =>
  expectExit(await shore.ctl('rollout', verb, '--group', 'web', ...flags), 0)
const reaches = (app: string, status: object, through = shore) =>
  vi.waitFor(async () => expect(await getJson(through, `/v1/rollouts/web?app=${app}`)).toMatchObject(status), POLL)
const runs = (app: string, ...versions: string[]) => expect.poll(() => running([device], app), POLL).toEqual(versions)

beforeAll(async () => {
  box = await sandbox()
  const hosts = await webFleet(box, 3, index => (index === 0 ? { group: 'shore' } : { class: 'intermittent' }))
  ;[shore, device] = hosts
  for (const app of ['nav', 'radio']) {
    await deploy(app, 'v1')
    await reaches(app, { phase: 'done', ok: 2 })
  }
  await kill(hosts[2]!)
})
afterAll(() => box?.close())

test('a paused rollout of one app does not block other apps', async () => {
  const ready = gate(box, 'nav')
  await deploy('nav', 'v2', { check: ready.isOpen, rollout: { deadline: '5m' } })
  await runs('nav', 'v2')
  await order('pause')
  expect(await shore.ctl(...deployOf(box, 'nav', 'other'))).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('fleetctl rollout resume --group web --app nav'),
  })

  await deploy('radio', 'v2')
  await reaches('radio', { phase: 'rolling', ok: 1 })
  await deploy('chart', 'v1', { rollout: { coordination: 'group' }, placement: { hosts: [device.name] } })
  await reaches('chart', { phase: 'done', ok: 1 })

  ready.open()
  await order('resume', '--app', 'nav')
  await reaches('nav', { phase: 'rolling', ok: 1 })
})

test.runIf(FULL)(
  'fleetctl restart keeps the new release while its rollout is waiting only for offline devices',
  async () => {
    // The API must report the new release as the target, because `restart` in fleetctl 0.2 uses the reported target.
    expect(await getJson(shore, '/v1/apps?app=nav')).toMatchObject({ apps: [{ target: { version: 'nav:v2' } }] })
    await deploy('radio', 'v2.1')
    await reaches('radio', { phase: 'rolling', ok: 1 })
    const before = startsOf(device, 'radio').length
    expectExit(await shore.ctl('restart', 'radio'), 0)
    expect(startsOf(device, 'radio').slice(before)).toMatchObject([{ version: 'v2.1' }])
  },
)

test('rolls back only the broken app, even if another app was deployed after it', async () => {
  await kill(device)
  await deploy('nav', 'v3', { check: 'false', rollout: IMPATIENT })
  await deploy('radio', 'v3')
  // These commands need no --app, because the default choice of app skips rollouts that are only waiting for offline
  // devices.
  await order('pause')
  await order('resume')
  device = await device.restart()
  await reaches('nav', { phase: 'rolled-back', failed: 1 })
  await reaches('radio', { ok: 1 })
  await runs('nav', 'v2')
  await runs('radio', 'v3')
})

test.runIf(FULL)('a first release that fails is stopped', async () => {
  await deploy('sonar', 'v1', { check: 'false', rollout: IMPATIENT })
  await reaches('sonar', { stopped: true })
  await runs('sonar')
})

test.runIf(FULL)(
  "an offline device installs two apps' bundles out of order, and reports both on reconnecting",
  async () => {
    await kill(device)
    const apps = ['nav', 'radio']
    const bundleOf = (app: string) => join(box.dir, `${app}.bundle`)
    for (const app of apps) {
      await deploy(app, 'v4')
      await shore.json('image', 'export', `${app}:v4`, '--with-plan', '-o', bundleOf(app))
    }
    await kill(shore)
    device = await device.restart()
    for (const app of apps.toReversed())
      expect((await device.json<Imported>('image', 'import', bundleOf(app))).plans).toMatchObject([{ started: true }])
    for (const app of apps) await reaches(app, { phase: 'done', image: { version: `${app}:v4` } }, device)
    const { generations } = await device.json<RolloutHistory>('rollout', 'history')
    expect(generations.slice(0, 2)).toMatchObject([{ layer: 'radio' }, { layer: 'nav' }])
    await runs('sonar')
    expectExit(await device.ctl('rollout', 'status', '--app', 'chart'), 7)

    shore = await shore.restart()
    for (const app of apps) await reaches(app, { ok: 1, image: { version: `${app}:v4` } })
  },
)
