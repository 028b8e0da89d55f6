import { readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createDriver, type Driver, flipFailure } from '../../../../daemon/host/drivers/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { hostIn, image, type Lab, lab, never, node, parse, quiet } from './support.ts'

// Tests how fleetd reads and writes the files that it shares with its launcher.
// test/daemon/host/launcher tests the launcher's side, and test/process/drivers tests both together.

let place: Lab
let restarts: number
beforeEach(() => {
  place = lab()
  restarts = 0
  process.env.FLEET_LAUNCHER = place.directory
})
afterEach(async () => {
  delete process.env.FLEET_LAUNCHER
  await place.close()
})

/** Starts the driver as a restarted daemon would. */
async function started(): Promise<Driver> {
  const driver = createDriver(parse({ driver: 'agent', patience: '5s' }), {
    layer: 'agent',
    directory: place.directory,
    node,
    random: seededRandom(7),
    log: quiet,
    host: hostIn(place.directory),
    restart: () => {
      restarts += 1
    },
  })
  await driver.start()
  return driver
}
const unpack = async (directory: string): Promise<void> =>
  writeFile(join(directory, 'fleetd.js'), 'fleetd', { mode: 0o755 })
const launch = (name: string): string => join(place.directory, 'launch', name)
const target = (): string => readlinkSync(launch('current'))

/**
 * Starts switching to the named image, simulates the daemon's exit mid-switch, and returns the next daemon's driver.
 */
async function replaced(driver: Driver, name: string, within = 10_000): Promise<Driver> {
  await driver.stage({ digest: image(name) }, unpack, never)
  const before = restarts
  const ending = new AbortController()
  const flipping = driver.flip(image(name), ending.signal, { within }).catch(flipFailure)
  while (restarts === before) await new Promise(resolve => setTimeout(resolve, 1))
  ending.abort()
  await flipping
  return started()
}

test('the self-upgrade driver refuses to start unless fleetd runs under fleetd-launcher', async () => {
  delete process.env.FLEET_LAUNCHER
  await expect(started()).rejects.toThrow(
    /started by fleetd-launcher, but it was not; start it with: fleetd-launcher \//,
  )
})

test('keeps a fleetd upgrade revertible until it is confirmed', async () => {
  const first = await started()
  expect(first.health().health).toBe('unknown')
  const second = await replaced(first, 'v1')
  expect(readFileSync(launch('trial'), 'utf8')).toBe('15 -\n')
  expect(second.current()).toMatchObject({ digest: image('v1'), slot: 'a' })
  expect(second.health().health).toBe('passing')
  await second.flip(image('v1'), never)
  await second.settle()
  expect(() => readFileSync(launch('trial'))).toThrow()
  const third = await replaced(second, 'v2')
  expect(readFileSync(launch('trial'), 'utf8')).toBe('15 ../slots/a/fleetd.js\n')
  expect(third.current()).toMatchObject({ digest: image('v2'), previous: image('v1') })
})

test('rolling back an unconfirmed fleetd upgrade restores the old version without needing confirmation', async () => {
  const first = await replaced(await started(), 'v1')
  await first.settle()
  const back = await replaced(await replaced(first, 'v2'), 'v1')
  expect(() => readFileSync(launch('trial'))).toThrow()
  expect(target()).toBe('../slots/a/fleetd.js')
  expect(back.current()).toMatchObject({ digest: image('v1') })
})

test('cancels the automatic rollback of a fleetd upgrade on leaving the fleet, but not on a normal stop', async () => {
  const driver = await replaced(await started(), 'v1')
  await driver.stop({ leaveRunning: true })
  expect(readFileSync(launch('trial'), 'utf8')).toBe('15 -\n')
  await (await started()).stop({ leaveRunning: false })
  expect(() => readFileSync(launch('trial'))).toThrow()
})

test('requires a new rollout permit to retry a version that the launcher rolled back', async () => {
  const first = await started()
  await replaced(first, 'v1')
  // Simulate a rollback by the launcher.
  rmSync(launch('current'))
  rmSync(launch('trial'))
  writeFileSync(launch('refused'), '../slots/a/fleetd.js it ended 3 times\n')
  const again = await started()
  expect(again.current().digest).toBeUndefined()
  const failure = await again.flip(image('v1'), never).catch(flipFailure)
  expect(failure).toEqual({ why: 'refused', reason: 'the launcher rolled back the new fleetd: it ended 3 times' })
  await again.settle()
  expect((await replaced(again, 'v1')).current().digest).toBe(image('v1'))
})

test('rejects an upgrade image that does not contain fleetd, and does not restart the daemon', async () => {
  const driver = await started()
  await driver.stage({ digest: image('v1') }, async dir => writeFile(join(dir, 'README'), ''), never)
  expect(await driver.flip(image('v1'), never).catch(flipFailure)).toMatchObject({ why: 'refused' })
  expect(restarts).toBe(0)
})
