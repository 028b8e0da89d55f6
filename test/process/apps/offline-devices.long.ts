import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'vitest'
import type { MemberView } from '../../../protocol/index.ts'
import { sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, POLL, running } from './support.ts'

test.concurrent.for(['SIGTERM', 'SIGKILL'] as const)(
  'after %s and a restart, the only online host still lists an offline device unless it was revoked',
  async (signal, { expect, onTestFinished }) => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    let [shore, device] = await webFleet(box, 2, at => (at === 0 ? { group: 'shore' } : { class: 'intermittent' }))
    const devices = async () =>
      (await shore.json<{ members: MemberView[] }>('members')).members.filter(({ group }) => group === 'web')
    const restartShore = async () => {
      shore.kill(signal)
      await shore.exited()
      shore = await shore.restart()
    }
    const [{ id }] = await devices()
    device.kill('SIGKILL')
    await device.exited()
    if (signal === 'SIGKILL') await expect.poll(() => existsSync(join(shore.dir, 'state/devices')), POLL).toBe(true)
    await restartShore()

    const bundle = join(box.dir, 'bundle')
    expectExit(await shore.ctl(...deployOf(box, 'nav', 'v1'), '--export', bundle), 0)
    expect(await devices()).toMatchObject([{ id }])
    expect((await shore.ctl('doctor')).stdout).toMatch(/with\s+0\s+open\s+links/)

    expectExit(await shore.ctl('revoke', id, '--reason', 'retired'), 0)
    await restartShore()
    expect(await devices()).toEqual([])

    // With the shore host down, the device cannot learn of its revocation, and the bundle is its only source.
    shore.kill('SIGKILL')
    await shore.exited()
    device = await device.restart()
    expectExit(await device.ctl('image', 'import', bundle), 0)
    await expect.poll(() => running([device], 'nav'), POLL).toEqual(['v1'])
  },
)
