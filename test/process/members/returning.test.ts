import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expiryOf, invite, lists, stop } from './support.ts'

test('a former member can rejoin even though its invite has expired', async () => {
  const box = await sandbox()
  onTestFinished(box.close)
  let a = await box.start({ name: 'a', init: true, flags: ['--reap-after', '1s'] })
  let b = await box.start({ name: 'b' })
  const token = await invite(a, '8s')
  await b.json('join', token)
  await lists(a, 'a:alive', 'b:alive')
  const { id } = await b.json<{ id: string }>('info')
  await stop(b, 'SIGINT')
  await lists(a, 'a:alive')
  await eventually("a to drop b's address", () => !readFileSync(join(a.dir, 'state/peers'), 'latin1').includes(id))
  a = await a.restart()
  await expiryOf(token)
  b = await b.restart()
  await lists(a, 'a:alive', 'b:alive')

  // While `b` is offline, replace `a` with the new member `c`, so that no remaining member has ever seen `b`.
  await stop(b, 'SIGINT')
  await lists(a, 'a:alive')
  a = await a.restart()
  const c = await box.start({ name: 'c', join: [await invite(a)] })
  await lists(c, 'a:alive', 'c:alive')
  await stop(a, 'SIGKILL')
  await b.restart({ join: [`127.0.0.1:${c.port}`] })
  await eventually('c to admit b', () => c.log().includes('"b: join"'))
})
