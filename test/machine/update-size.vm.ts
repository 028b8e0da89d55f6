import { execFileSync } from 'node:child_process'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../support/daemons.ts'
import { installedSystem, type System, updatedSystem } from './systems.ts'

// Boots nothing: it checks that the example's builds differ by little, as fleetd counts it.

test('an upgrade of libssl in the example sends at most 2 MB', async () => {
  const [installed, updated] = [await installedSystem(), await updatedSystem()]
  const box = await sandbox()
  onTestFinished(() => box.close())
  const receiver = { group: 'machines', layers: { os: { driver: 'exec', switch: 'true' } } }
  const ops = (await box.fleet(2, index => (index === 0 ? {} : receiver)))[0]!

  const rollOut = async (version: string, { image }: System): Promise<number> => {
    await ops.json('image', 'build', image, '--name', 'os', '--version', version, '--timeout', '10m')
    const plan = ['--group', 'machines', '--layer', 'os', '--image', `os:${version}`, '--min-healthy', '1s']
    expect((await ops.ctl('rollout', 'start', ...plan, '--no-copy')).code).toBe(0)
    const metrics = execFileSync('curl', ['-fsS', '--unix-socket', ops.socket, 'http://localhost/metrics'])
    return Number(/^fleet_image_sent_bytes_total (\d+)/m.exec(metrics.toString())![1])
  }
  const before = await rollOut('1', installed)
  const sent = (await rollOut('2', updated)) - before
  console.log(`the upgrade sent ${sent} bytes`)
  expect(sent).toBeLessThanOrEqual(2_000_000)
})
