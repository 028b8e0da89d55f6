import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, POLL } from './support.ts'

test.each([
  ['its secrets', ['secrets']],
  ['its record of the fleet', ['state/fleet', 'spare/state+fleet']],
])('a running app with a secret is checked again, without a restart, after the host lost %s', async (_case, paths) => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const [peer, victim] = await webFleet(box, 2)
  const value = join(box.dir, 'value')
  writeFileSync(value, 'correct horse')
  await peer.json('secret', 'set', 'KEY', '--group', 'web', '--from-file', value, '--allow-host', 'n1')
  const check = 'echo "$KEY" > "$FLEET_DATA/checked"'
  expectExit(await peer.ctl(...deployOf(box, 'site', 'v1', { secrets: ['KEY'], check })), 0)
  const read = (name: string) => readFileSync(join(victim.dir, 'data/site', name), 'utf8')
  const starts = read('starts')

  victim.kill('SIGTERM')
  await victim.exited()
  for (const path of [...paths, 'data/site/checked']) rmSync(join(victim.dir, path), { recursive: true })
  await victim.restart({ join: [(await peer.json<{ token: string }>('invite', '--group', 'web')).token] })

  await expect.poll(() => read('checked'), POLL).toBe('correct horse\n')
  expect(read('starts')).toBe(starts)
})
