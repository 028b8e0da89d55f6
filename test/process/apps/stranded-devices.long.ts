import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'vitest'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, gate, running } from './support.ts'

// Tests bundles on a device that lost its only voter while it held a permit of its group.

const POLL = { timeout: 180_000, interval: 200 }

async function kill(daemon: Daemon): Promise<void> {
  daemon.kill('SIGKILL')
  await daemon.exited()
}

test.concurrent.for(['before it switched', 'after it rolled back'])(
  'a device cut off mid-update (%s) still installs bundles, and returns its permit on reconnecting',
  { timeout: 400_000 },
  async (when, { expect, onTestFinished }) => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    let [shore, device] = await webFleet(box, 2, at => (at === 0 ? { group: 'shore' } : { class: 'intermittent' }))
    const runs = (app: string, version: string) => expect.poll(() => running([device], app), POLL).toEqual([version])
    const drained = gate(box, 'drained')
    const hooks = { drain: `touch "$FLEET_DATA/draining"; ${drained.isOpen} || exit 75` }
    expectExit(await shore.ctl(...deployOf(box, 'nav', 'v1', { hooks })), 0)
    const broken = { check: 'false', rollout: { deadline: '10s' } }
    expectExit(await shore.ctl(...deployOf(box, 'nav', 'v2', broken), '--detach'), 0)
    await expect.poll(() => existsSync(join(device.dir, 'data/nav/draining')), POLL).toBe(true)
    if (when === 'after it rolled back') {
      drained.open()
      await runs('nav', 'v2')
      shore.kill('SIGSTOP')
      await expect.poll(() => device.log(), POLL).toContain('in service again, releasing permit 2')
      await kill(device)
      shore.kill('SIGCONT')
    } else await kill(device)
    drained.open()

    const apps = ['radio', 'nav']
    expectExit(await shore.ctl('rollout', 'abort', '--group', 'web'), 0)
    for (const app of apps) expectExit(await shore.ctl(...deployOf(box, app, 'v3'), '--export', join(box.dir, app)), 0)
    await kill(shore)
    device = await device.restart()
    for (const app of apps) {
      expectExit(await device.ctl('image', 'import', join(box.dir, app)), 0)
      await runs(app, 'v3')
    }

    shore = await shore.restart()
    await expect.poll(async () => (await shore.json('ledger', 'show', 'web')).permits, POLL).toEqual([])
  },
)
