import { expect, onTestFinished, test } from 'vitest'
import { FLEETD, sandbox } from '../support/daemons.ts'
import { membersAt } from '../support/http.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { operator } from './support.ts'

test(
  'a metered device gossips as usual while a host runs fleetd 0.3, and saves traffic after its upgrade',
  async () => {
    await buildRelease(V0_3)
    const box = await sandbox()
    onTestFinished(box.close)
    const host = await box.start({ name: 'shore', init: true, program: V0_3.fleetd })
    const old = operator(V0_3.fleetctl, box, host)
    const { token } = await old.json<{ token: string }>('invite', '--class', 'intermittent')
    const device = await box.start({ name: 'kiosk', class: 'intermittent', flags: ['--metered'], join: [token] })
    await expect.poll(device.log).toContain('has no effect while shore runs fleetd 0.3.0')
    // Only gossip carries a query.
    await expect.poll(async () => (await old.run('query', 'ping', '--timeout', '3s')).stdout).toContain('kiosk')

    const upgraded = await host.restart({ program: FLEETD })
    await expect.poll(() => membersAt(upgraded)).toContainEqual(expect.objectContaining({ metered: true }))
  },
  BUILD_TIMEOUT_MS,
)
