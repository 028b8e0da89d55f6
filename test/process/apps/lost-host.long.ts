import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'
import { gate, POLL } from './support.ts'

test('deploy reports an unknown outcome if the host running preDeploy dies', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = await webFleet(box, 3)
  const release = (version: string, file: object) =>
    deploy(
      hosts[0],
      writeFiles(join(box.dir, version), { version }),
      { name: 'shop', run: { command: 'exec sleep 3600' }, placement: { hosts: ['n2'] }, ...file },
      ...['--version', version],
    )
  expectExit(await release('v1', {}), 0)

  const migration = gate(box, 'migration')
  const second = release('v2', {
    preDeploy: `touch "$FLEET_DATA/began"; until ${migration.isOpen}; do sleep 0.1; done`,
  })
  await expect.poll(() => existsSync(join(hosts[2]!.dir, 'data/shop/began')), POLL).toBe(true)
  hosts[2]!.kill('SIGKILL')
  expectExit(await second, 3)
  expect((await second).stderr).toContain('the preDeploy or one-shot command on n2 has an unknown outcome')

  migration.open()
  await hosts[2]!.restart()
  await expect.poll(async () => (await hosts[0].ctl('jobs', 'shop')).stdout, POLL).toMatch(/preDeploy .* succeeded/)
  expect((await hosts[0].ctl('ps', 'shop')).stdout).toMatch(/n2 +.*v1/)
})
