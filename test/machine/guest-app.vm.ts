// examples/guest, as its README has it.
import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { ROOT } from '../../packaging/project.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { sandbox } from '../support/daemons.ts'
import { createWorld } from '../support/netns.ts'

test('a Vagrant box is deployed, replaced and rolled back', async () => {
  const world = createWorld()
  const host = world.host('a')
  const box = await sandbox()
  onTestFinished(async () => {
    await box.close()
    world.close()
  })
  const daemon = await box.start({ name: 'a', init: true, within: host.within, listen: ['127.0.0.1:7946'] })
  const example = join(box.dir, 'guest')
  cpSync(join(ROOT, 'examples/guest'), example, { recursive: true })
  const page = () => host.run('curl', '--silent', '--show-error', 'http://localhost:8080/').trim()

  for (const text of ['one', 'two']) {
    execFileSync(join(example, 'make-box'), [join(example, 'guest.box'), text])
    expectExit(await daemon.ctl('deploy', example), 0)
    expect(page()).toBe(text)
  }
  expectExit(await daemon.ctl('rollback', 'guest'), 0)
  expect(page()).toBe('one')
  expect((await daemon.ctl('logs', 'guest')).stdout).toContain('The guest serves on port 80')
  expect((await daemon.ctl('status')).stdout).not.toMatch(/drift|taint/)
})
