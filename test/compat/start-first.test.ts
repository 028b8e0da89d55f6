import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { deploy, expectExit, PATIENT } from '../process/deploy/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'

let box: Sandbox
let host: Daemon

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web', program: V0_3.fleetd })
})
afterAll(() => box?.close())

const release = (version: string, order: string, env = {}) => {
  const run = { command: `echo ${version} >>"$FLEET_DATA/log"; echo ${version} started; exec sleep 3600`, env }
  return deploy(
    host,
    join(box.dir, 'shop'),
    { name: 'shop', run, rollout: { ...PATIENT, order } },
    '--version',
    version,
  )
}

test('fleetd 0.3 refuses start-first and FLEET_PORT by name, and takes stop-first', async () => {
  expect(await release('v1', 'start-first')).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/n0: .*order.*upgrade/),
  })
  expect(await release('v1', 'stop-first', { PORT: '${FLEET_PORT}' })).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/n0: .*FleetPort.*upgrade/),
  })
  expectExit(await release('v1', 'stop-first'), 0)
})

test('a release starts beside a program that fleetd 0.3 started, and shares its log', async () => {
  host = await host.restart({ program: undefined })
  expectExit(await release('v2', 'start-first'), 0)
  expect(host.log()).toContain('starting the new instance beside the old one')
  expect((await host.ctl('logs', 'shop')).stdout).toMatch(/v1 started\n.*v2 started\n$/)
})

test('fleetd 0.3 then refuses the data directory, whose saved settings it would misread', async () => {
  await expect(host.restart({ program: V0_3.fleetd })).rejects.toThrow('written by a newer fleetd')
})
