import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createDriver, type Driver } from '../../../../daemon/host/drivers/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { hostIn, image, type Lab, lab, never, node, quiet, runningIn, server, textOf } from './support.ts'

const SOON = { timeout: 20_000, interval: 20 }

let place: Lab
let driver: Driver
let settingsOf: Map<string, object>

const file = (name: string): string => join(place.directory, 'notes', name)
const starts = (): number => (existsSync(file('starts')) ? textOf(file('starts')).length : 0)
const untilState = (state: string) => expect.poll(() => driver.state().state, SOON).toBe(state)
const untilStarts = (count: number) => expect.poll(starts, SOON).toBeGreaterThanOrEqual(count)
const exitWith = (code: number): void => writeFileSync(file('code'), `${code}`)

async function startDriver(): Promise<void> {
  const { directory } = place
  const manifestOf = (digest: string) => ({ kind: 'tree', release: { run: settingsOf.get(digest), secrets: {} } })
  const host = { ...hostIn(directory), manifestOf, releaseUsers: ['root'] }
  driver = createDriver(undefined, { layer: 'app', directory, node, random: seededRandom(7), log: quiet, host })
  await driver.start()
}

async function restartDriver({ leaveRunning = true } = {}, meanwhile = async (): Promise<unknown> => undefined) {
  await driver.stop({ leaveRunning })
  await meanwhile()
  await startDriver()
}

/** The program waits until the test gives it an exit code, and exits with 0 when it is stopped. */
async function deploy(version: string, more: object, options: object = { token: 7 }): Promise<void> {
  const command = `trap 'exit 0' TERM; printf x >>${file('starts')}
    until [ -s ${file('code')} ]; do sleep 0.02; done; code=$(cat ${file('code')}); rm ${file('code')}; exit $code`
  settingsOf.set(image(version), { command, user: 'root', ...more })
  await driver.stage({ digest: image(version) }, server(version), never)
  await driver.flip(image(version), never, options)
}

beforeEach(async () => {
  place = lab()
  mkdirSync(file(''))
  settingsOf = new Map()
  await startDriver()
})
afterEach(async () => {
  await driver.stop({ leaveRunning: false })
  await place.close()
})

test('a program that has completed is healthy, and only a restart plan runs it again', async () => {
  exitWith(0)
  await deploy('v1', { restart: 'on-failure' })
  await untilState('completed')
  expect(driver.health().health).toBe('passing')
  await driver.halt()
  expect(driver.settings().completed).toBe('program')
  await restartDriver({ leaveRunning: false })
  expect(driver.state().state).toBe('completed')
  for (const version of ['v2', 'v3']) {
    await deploy(version, { command: 'sleep 100' })
    await driver.settle()
  }
  await deploy('v1', { restart: 'on-failure' }, { token: 8, keepSettings: true })
  expect([driver.state().state, starts()]).toEqual(['completed', 1])
  await driver.flip(image('v1'), never, { token: 9, restartFor: image('plan') })
  await untilStarts(2)
})

test('a stop by fleetd is no completion, although the program exits with 0', async () => {
  await deploy('v1', { restart: 'never' })
  await untilStarts(1)
  await restartDriver({ leaveRunning: false })
  await untilStarts(2)
})

test('the exit code of an adopted program counts', async () => {
  await deploy('v1', { restart: 'on-failure' })
  await restartDriver()
  exitWith(0)
  await untilState('completed')
})

test('a program that completes while the daemon is down is not started again', async () => {
  await deploy('v1', { restart: 'on-failure' })
  await restartDriver({}, () => {
    exitWith(0)
    return expect.poll(() => runningIn(join(place.directory, 'slots')), SOON).toEqual([])
  })
  expect([driver.state().state, starts()]).toEqual(['completed', 1])
})

test('with "never", a failure is final, also after a restart of the daemon', async () => {
  await deploy('v1', { restart: 'never' })
  await driver.settle()
  exitWith(3)
  await untilState('failed')
  await restartDriver()
  expect(driver.health()).toEqual({ health: 'failing', reason: expect.stringMatching(/exit 3.*restart: never/) })
  expect([driver.state().lastExit?.isFinal, starts()]).toEqual([true, 1])
})

test('with "auto", a failure is final only until the deploy has succeeded', async () => {
  exitWith(3)
  await deploy('v1', { restart: 'auto' })
  await untilState('failed')
  await driver.flip(image('v1'), never, { token: 8 })
  await driver.settle()
  exitWith(3)
  await untilStarts(3)
})

test('a program that only forks into the background has not completed', async () => {
  await deploy('v1', { restart: 'never', command: 'sleep 100 &' })
  await untilState('failed')
})

test('a one-shot app starts no program', async () => {
  await deploy('v1', { oneShot: true })
  expect([driver.state().state, driver.health().health]).toEqual(['completed', 'passing'])
})

test('a check may be a list, and its failures do not count during its start period', async () => {
  const counting = ['sh', '-c', 'printf x >>"$0"; test -e "$0.ready"', file('probes')]
  await deploy('v1', { checks: [{ exec: counting, interval: '10ms', failures: 1, startPeriod: '1h' }] })
  await expect.poll(() => textOf(file('probes')).length, SOON).toBeGreaterThan(3)
  expect(driver.health().health).toBe('unknown')
  writeFileSync(file('probes.ready'), '')
  await expect.poll(() => driver.health().health, SOON).toBe('passing')
})
