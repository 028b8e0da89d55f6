import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { findings, invite, lists, stop } from './support.ts'

test('doctor on a peer reports two daemons that run from copies of one data directory', async () => {
  const box = await sandbox()
  onTestFinished(box.close)
  const a = await box.start({ name: 'a', init: true })
  const b = await box.start({ name: 'b', join: [await invite(a)] })
  await lists(b, 'a:alive', 'b:alive')
  await stop(b, 'SIGTERM')
  cpSync(b.dir, join(box.dir, 'clone'), { recursive: true, filter: path => !path.endsWith('.sock') })
  await b.restart()
  await lists(a, 'a:alive', 'b:alive')
  expect(await findings(a, 'identity')).toBe('')

  await box.start({ name: 'clone', flags: ['--name', 'b'] })
  const found = await eventually('a finding', async () => (await findings(a, 'identity')) || undefined, {
    seconds: 60,
    everyMs: 500,
  })
  expect(found).toMatch(/two daemons use the key of b .*Stop the daemon that uses the copied key/)
})
