import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, POLL } from './support.ts'

test('rollout status reports that the plan of an unfinished rollout has expired', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const [host] = await webFleet(box, 2)
  const reason = async () => (await host.json('rollout', 'status')).reason
  expectExit(await host.ctl(...deployOf(box, 'site', 'v1')), 0)
  const rollout = { strategy: 'canary', soak: '1h', expires: '20s' }
  expectExit(await host.ctl(...deployOf(box, 'site', 'v2', { rollout }), '--detach'), 0)
  await expect.poll(reason, POLL).toContain('the plan has expired')

  expectExit(await host.ctl('rollout', 'abort'), 0)
  expect(await reason()).not.toContain('expired')
  expectExit(await host.ctl(...deployOf(box, 'site', 'v2')), 0)
})
