import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expiryOf, findings, invite, lists, stop } from './support.ts'

test('tells a host why it cannot join if its invite has expired or the host was revoked', async () => {
  const box = await sandbox()
  onTestFinished(box.close)
  let a = await box.start({ name: 'a', init: true })
  const late = await box.start({ name: 'late' })
  const token = await invite(a, '6s')
  await stop(a, 'SIGTERM')
  expect((await late.ctl('join', token)).stderr).toContain('no member answered')
  await expiryOf(token)
  a = await a.restart()

  const why = /refused to admit this node: this node's invite has expired.*fleetctl join TOKEN/s
  expect((await late.ctl('join', `127.0.0.1:${a.port}`)).stderr).toMatch(why)
  expect(late.log()).toMatch(why)
  expect(await findings(late, 'fleet')).toMatch(why)
  await lists(a, 'a:alive')

  await late.json('join', await invite(a))
  await lists(a, 'a:alive', 'late:alive')
  await a.json('revoke', 'late', '--reason', 'a private matter')
  await eventually('late to be told', async () =>
    (await late.ctl('join', `127.0.0.1:${a.port}`)).stderr.includes('an operator has revoked this node'),
  )
  expect(late.log()).toContain('admit this node: an operator has revoked this node')
})
