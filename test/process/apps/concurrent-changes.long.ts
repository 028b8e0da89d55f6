// Commands that roll out an app's own release again, after the app or its host has changed.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { succeeds } from '../data/support.ts'
import { webFleet } from '../deploy/fleet.ts'
import { appView } from '../placement/support.ts'
import { deployOf, gate, POLL, running, startsOf } from './support.ts'

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 2)
})
afterAll(() => box?.close())

const ctl = (...args: string[]) => succeeds(hosts[0], ...args)

function setToken(value: string): Promise<string> {
  writeFileSync(join(box.dir, 'value'), value)
  return ctl('secret', 'set', 'TOKEN', '--group', 'web', '--from-file', join(box.dir, 'value'))
}

test('secret apply keeps a deploy and a stop that came while it was busy with another app', async () => {
  const healthy = gate(box, 'a')
  const options = { secrets: ['TOKEN'], placement: { hosts: ['n0'] } }
  await setToken('first-value')
  await ctl(...deployOf(box, 'a', 'v1', { ...options, check: `test "$TOKEN" = first-value || ${healthy.isOpen}` }))
  for (const name of ['b', 'c']) await ctl(...deployOf(box, name, 'v1', options))
  await setToken('second-value')

  const applied = ctl('secret', 'apply', '--all', '--group', 'web')
  await expect.poll(() => startsOf(hosts[0], 'a').length, POLL).toBe(2)
  await ctl(...deployOf(box, 'b', 'v2', options))
  await ctl('stop', 'c')
  healthy.open()
  await applied
  expect([running(hosts, 'b'), running(hosts, 'c')]).toEqual([['v2'], []])
  expect(await ctl('secret', 'apply', '--all', '--group', 'web')).toContain('nothing to do')
})

test('start leaves a running app alone after an aborted deploy', async () => {
  await ctl(...deployOf(box, 'shop', 'v1'))
  const healthy = gate(box, 'shop')
  await ctl(...deployOf(box, 'shop', 'v2', { check: healthy.isOpen }), '--detach')
  await expect.poll(() => running(hosts, 'shop'), POLL).toContain('v2')
  await ctl('rollout', 'abort', '--group', 'web', '--app', 'shop', '--reason', 'later')
  healthy.open()
  await expect.poll(async () => (await appView(hosts[0], 'shop')).rollout!.phase, POLL).toBe('aborted')
  expect(await ctl('start', 'shop')).toContain('shop is not stopped; nothing to do')
})

test('stop works although the host could no longer start the app', async () => {
  await ctl('tags', '--set', 'rack=r1')
  const [, directory] = deployOf(box, 'tool', 'v1')
  const run = { command: ['sh', 'main.sh'], env: { RACK: '${FLEET_TAG_RACK}' } }
  const file = { name: 'tool', group: 'web', source: 'src', interpolate: true, run, placement: { hosts: ['n0'] } }
  writeFileSync(join(directory!, 'deploy.yaml'), JSON.stringify({ ...file, rollout: { minHealthy: '1s' } }))
  await ctl('deploy', directory!)
  await ctl('tags', '--delete', 'rack')
  await ctl('stop', 'tool', '--detach')
  await expect.poll(async () => (await appView(hosts[0], 'tool')).stopped, POLL).toBeDefined()
  expect(running(hosts, 'tool')).toEqual([])
})
