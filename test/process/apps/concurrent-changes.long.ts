// Commands that roll out an app's own release again must not undo what somebody else does meanwhile.
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { succeeds } from '../data/support.ts'
import { webFleet } from '../deploy/fleet.ts'
import { appView } from '../placement/support.ts'
import { deployOf, gate, POLL, running, startsOf } from './support.ts'

vi.setConfig({ testTimeout: 150_000, hookTimeout: 120_000 })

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
  const source = join(box.dir, 'tool')
  writeFileSync(source, '#!/bin/sh\necho "$$ v1" >>"$FLEET_DATA/starts"\nexec sleep 3600\n', { mode: 0o755 })
  const [, directory] = deployOf(box, 'tool', 'v1')
  const file = { name: 'tool', group: 'web', source: 'src', run: { command: [source] }, rollout: { minHealthy: '1s' } }
  writeFileSync(join(directory!, 'deploy.yaml'), JSON.stringify(file))
  await ctl('deploy', directory!)
  rmSync(source)
  await ctl('stop', 'tool', '--detach')
  await expect.poll(() => running(hosts, 'tool'), POLL).toEqual([])
})
