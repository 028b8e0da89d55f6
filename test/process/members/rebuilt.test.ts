import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { findings, invite, lists, stop } from './support.ts'

test('once a rebuilt host rejoins under the same name, its old node ID triggers no failure handlers', async () => {
  const box = await sandbox()
  onTestFinished(box.close)
  const file = join(box.dir, 'events')
  const told = (): string[] => (existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n') : [])
  const handler = `while read -r name rest; do echo "$SERF_EVENT $name"; done >> ${file}`
  let lb = await box.start({ name: 'lb', init: true, flags: ['--event-handler', handler] })
  const token = await invite(lb)
  const build = (dir: string) => box.start({ name: dir, join: [token], flags: ['--name', 'web'] })
  /**
   * Waits until all earlier events are handled, by triggering a member event and waiting for its handler. This works
   * because handlers run in order.
   */
  const settled = async (turn: string): Promise<void> => {
    const before = told().length
    await eventually('the join', () => told().slice(restartedAt).includes('member-join web'), { seen: told })
    await third.json('tags', '--set', `turn=${turn}`)
    await eventually('the update', () => told().length > before && told().at(-1) === 'member-update web', {
      seen: told,
    })
  }

  // Cover both orders: `first` fails before its replacement joins, and `second` fails after its replacement joins.
  const first = await build('first')
  await lists(lb, 'lb:alive', 'web:alive')
  await eventually('the join', () => told().includes('member-join web'))
  await stop(first, 'SIGKILL')
  await eventually('the real failure', () => told().includes('member-failed web'), { seconds: 60, seen: told })
  const start = told().length
  const second = await build('second')
  const third = await build('third')
  await lists(lb, 'lb:alive', 'web:alive', 'web:alive', 'web:failed')
  expect(await findings(lb, 'identity')).toMatch(/2 live members are named web .*--name/)
  await stop(second, 'SIGKILL')
  await lists(lb, 'lb:alive', 'web:alive', 'web:failed', 'web:failed')

  // Restart lb, so that it has to rediscover all three members named web.
  await stop(lb, 'SIGTERM')
  const restartedAt = told().length
  lb = await lb.restart()
  await lists(lb, 'lb:alive', 'web:alive', 'web:failed', 'web:failed')
  expect((await lb.ctl('promises', 'web')).code).toBe(0)
  expect((await lb.ctl('revoke', 'web', '--reason', 'rebuilt')).stderr).toMatch(/ambiguous.*failed/s)
  expect(await findings(lb, 'identity')).toMatch(/its old identity .* fleetctl force-leave 12D3/)
  await settled('1')
  await lb.json('force-leave', 'web', '--prune')
  await lists(lb, 'lb:alive', 'web:alive')
  await settled('2')
  expect(told().slice(start).join()).not.toMatch(/failed|leave|reap/)
})
