import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, POLL } from './support.ts'

test("a drift scan fetches the running image again if the host's image store was deleted", async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  let [peer, victim] = await webFleet(box, 2)
  expectExit(await peer.ctl(...deployOf(box, 'site', 'v1')), 0)
  victim.kill('SIGTERM')
  await victim.exited()
  for (const folder of ['db', 'packs']) rmSync(join(victim.dir, folder), { recursive: true })
  victim = await victim.restart()

  const scan = async () => JSON.parse((await victim.ctl('--format', 'json', 'drift', '--scan')).stdout).layers
  await expect.poll(scan, POLL).toMatchObject([{ version: 'site:v1', compared: { total: 0, error: null } }])
})
