import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { MIN_EARLY_BYTES } from '../../cli/images/build/early-upload.ts'
import { deployOf, POLL } from '../process/apps/support.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from './old-build.ts'

beforeAll(() => buildRelease(V0_2), BUILD_TIMEOUT_MS)

test('a 0.2 daemon accepts an image upload that starts before the build has finished', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const host = await box.start({ name: 'n0', init: true, group: 'web', program: V0_2.fleetd })
  const deploy = deployOf(box, 'shop', 'v1', { script: 'cp large "$FLEET_DATA"; exec sleep 3600' })
  const content = randomBytes(2 * MIN_EARLY_BYTES)
  writeFileSync(join(deploy[1]!, 'src/large'), content)
  expectExit(await host.ctl(...deploy), 0)
  await expect.poll(() => readFileSync(join(host.dir, 'data/shop/large')).equals(content), POLL).toBe(true)
})
