import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { deployOf, running } from '../process/apps/support.ts'
import { succeeds } from '../process/data/support.ts'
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

function setToken(value: string): Promise<string> {
  writeFileSync(join(box.dir, 'value'), value)
  return succeeds(host, 'secret', 'set', 'TOKEN', '--from-file', join(box.dir, 'value'))
}

test('a new secret can be applied through fleetd 0.3', async () => {
  await setToken('first')
  await succeeds(
    host,
    ...deployOf(box, 'shop', 'v1', { secrets: ['TOKEN'], script: 'echo ${#TOKEN} letters; exec sleep 3600' }),
  )
  expect(await setToken('the second')).toContain('shop still has an old value')
  await succeeds(host, 'secret', 'apply', 'shop')
  expect(await succeeds(host, 'logs', 'shop')).toMatch(/5 letters\n.*10 letters\n$/)
})

test('stop refuses a group with fleetd 0.3', async () => {
  expect(await host.ctl('stop', 'shop')).toMatchObject({ code: 5, stderr: expect.stringMatching(/n0 is too old/) })
  expect(running([host], 'shop')).toEqual(['v1'])
})

test('after a stop, fleetd 0.3 refuses the data directory, since it would start the app', async () => {
  host = await host.restart({ program: undefined })
  await succeeds(host, 'stop', 'shop')
  expect(running([host], 'shop')).toEqual([])
  await expect(host.restart({ program: V0_3.fleetd })).rejects.toThrow('written by a newer fleetd')
})
