import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Driver } from '../../../../daemon/host/drivers/index.ts'
import { freePort } from '../../../support/ports.ts'
import { eventually } from '../../../support/wait.ts'
import { ask, driverOf, image, type Lab, lab, never, runningIn, server, serverConfig } from './support.ts'

let place: Lab
let port: number
let driver: Driver
beforeEach(async () => {
  place = lab()
  port = await freePort()
})
afterEach(async () => {
  await driver.stop({ leaveRunning: false })
  await place.close()
})

async function open(hooks: object): Promise<void> {
  driver = driverOf(place.directory, serverConfig(port, { hooks }))
  await driver.start()
}

async function install(): Promise<void> {
  await driver.stage({ digest: image('v1') }, server('v1'), never)
  await driver.flip(image('v1'), never)
  await eventually('the program to answer', () => ask(port))
}

function expectEmpty(): void {
  expect(driver.current()).toMatchObject({ digest: undefined, previous: undefined })
  expect(driver.health().health).toBe('unknown')
  expect(driver.holds()).toEqual([])
  expect(runningIn(place.directory)).toEqual([])
}

test.each([
  ['fails', 'exit 1'],
  ['stays busy', 'exit 75'],
  ['hangs', 'sleep 600'],
])('stops a removed program and keeps its logs when the drain hook %s', async (_, drain) => {
  await open({ drain, timeout: '200ms' })
  await install()
  await driver.remove(never)
  expectEmpty()
  await driver.remove(never)
  await driver.undrain(never)
  expectEmpty()
  expect(await driver.output(1024)).toContain('version v1 listens')
})

test('completes an interrupted removal after a daemon restart, and allows a reinstall', async () => {
  const drained = join(place.directory, 'drained')
  await open({ drain: `touch ${drained}; sleep 600` })
  await install()
  const stopping = new AbortController()
  const removal = driver.remove(stopping.signal)
  await eventually('the drain hook to run', () => existsSync(drained))
  stopping.abort()
  await expect(removal).rejects.toThrow()
  await driver.stop({ leaveRunning: true })
  await open({})
  expectEmpty()

  await install()
  await driver.stop({ leaveRunning: true })
  await open({})
  expect(await ask(port)).toMatch(/^v1 /)
})
