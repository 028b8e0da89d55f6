import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Driver, flipFailure } from '../../../../daemon/host/drivers/index.ts'
import { INSTALLED_SYSTEM } from '../../../../protocol/index.ts'
import { unseal } from '../../../../rollout/images/slot/seal.ts'
import { eventually } from '../../../support/wait.ts'
import { driverOf, image, type Lab, lab, never } from './support.ts'

let place: Lab
let driver: Driver
beforeEach(() => {
  place = lab()
})
afterEach(async () => {
  await driver.stop({ leaveRunning: false })
  await place.close()
})

const at = (name: string): string => join(place.directory, name)
/**
 * Builds a shell command that logs `name`, the slot's version and directory name, and the current image. The command
 * then runs `then`.
 */
const says = (name: string, then = 'true'): string =>
  `echo "${name} $(cat version) $(basename "$FLEET_DIRECTORY") from=$(echo $FLEET_IMAGE_CURRENT | cut -c1-4)" >> ${at('said')}; ${then}`
const said = async (): Promise<string[]> => (await readFile(at('said'), 'utf8')).trim().split('\n')
const unpack = (version: string) => (directory: string) => writeFile(join(directory, 'version'), version)
const stage = (version: string): Promise<void> => driver.stage({ digest: image(version) }, unpack(version), never)

async function started(config: Record<string, unknown>): Promise<void> {
  driver = driverOf(place.directory, { driver: 'exec', ...config })
  await driver.start()
}

test('runs the `prepare`, `switch` and `undo` commands in the directory of the image being activated', async () => {
  await started({ prepare: says('prepare'), switch: says('switch'), undo: says('undo') })
  const [v1, v2] = [image('v1').slice(0, 4), image('v2').slice(0, 4)]
  await stage('v1')
  await driver.flip(image('v1'), never)
  await driver.flip(image('v1'), never)
  await stage('v2')
  await driver.flip(image('v2'), never)
  await driver.flip(image('v1'), never)
  expect(await said()).toEqual([
    'prepare v1 a from=',
    'switch v1 a from=',
    `prepare v2 b from=${v1}`,
    `switch v2 b from=${v1}`,
    `undo v1 a from=${v2}`,
  ])
  expect(driver.current()).toMatchObject({ digest: image('v1'), previous: image('v2') })
})

test('keeps the current image if the command that switches images fails, reports busy or times out', async () => {
  await started({ switch: { run: `. ${at('how')}`, timeout: '100ms' } })
  await stage('v1')
  const tried = async (how: string): Promise<unknown> => {
    writeFileSync(at('how'), how)
    return driver.flip(image('v1'), never).catch(flipFailure)
  }
  expect(await tried('echo no such disk; exit 1')).toEqual({
    why: 'failed',
    reason: 'command switch: exit 1: no such disk',
  })
  expect(await tried('exit 75')).toMatchObject({ why: 'busy' })
  expect(await tried('sleep 10')).toMatchObject({
    why: 'failed',
    reason: expect.stringContaining('timed out after 0.1 s'),
  })
  expect(driver.current().digest).toBeUndefined()
  expect(await tried('exit 0')).toBeUndefined()
  expect(driver.current().digest).toBe(image('v1'))
})

test('discards a new image if the `prepare` command does not succeed', async () => {
  await started({ prepare: 'exit 75', switch: 'true' })
  await expect(stage('v1')).rejects.toThrow(/command prepare is busy/)
  expect(driver.holds()).toEqual([])
})

test('takes the health status from the health command, and resets it whenever the image changes', async () => {
  await started({ switch: 'true', health: `test ! -e ${at('sick')}` })
  await stage('v1')
  expect(driver.health().health).toBe('unknown')
  await driver.flip(image('v1'), never)
  await eventually('it to be well', () => driver.health().health === 'passing')
  writeFileSync(at('sick'), '')
  await stage('v2')
  await driver.flip(image('v2'), never)
  await eventually('the new one to have been looked at', () =>
    /^check health has not passed yet: .*: exit 1$/.test(driver.health().reason),
  )
})

test('runs the `undrain` hook when the layer is returned to service', async () => {
  await started({ switch: 'true', hooks: { drain: 'true', undrain: `echo undrained > ${at('said')}` } })
  await stage('v1')
  await driver.flip(image('v1'), never)
  await driver.undrain(never)
  expect(await said()).toEqual(['undrained'])
})

test('runs the undo command when a failed image switch is abandoned, even after a daemon restart', async () => {
  const config = { switch: `. ${at('how')}`, undo: says('undo'), hooks: { drain: 'true' } }
  await started(config)
  writeFileSync(at('how'), 'exit 0')
  await stage('v1')
  await driver.flip(image('v1'), never)
  await stage('v2')
  writeFileSync(at('how'), 'exit 1')
  await expect(driver.flip(image('v2'), never)).rejects.toThrow(/command switch: exit 1/)
  expect(driver.health()).toMatchObject({
    health: 'failing',
    reason: expect.stringMatching(/switch for image .* has not completed/),
  })
  await driver.flip(image('v1'), never)
  expect(await said()).toEqual([expect.stringContaining('undo v1 a')])
  expect(driver.health().health).toBe('passing')

  await expect(driver.flip(image('v2'), never)).rejects.toThrow(/command switch: exit 1/)
  await driver.stop({ leaveRunning: true })
  await started(config)
  expect(driver.current().digest).toBe(image('v1'))
  await driver.undrain(never)
  await driver.undrain(never)
  expect(await said()).toHaveLength(2)
  expect(driver.health().health).toBe('passing')
})

test('after the `undo` command fails, the driver can retry it or run `switch` to restore the new image', async () => {
  await started({ switch: says('switch'), undo: says('undo', `. ${at('how')}`) })
  for (const version of ['v1', 'v2']) {
    await stage(version)
    await driver.flip(image(version), never)
  }
  writeFileSync(at('how'), 'exit 1')
  await expect(driver.flip(image('v1'), never)).rejects.toThrow(/undo/)
  await expect(driver.flip(image('v1'), never)).rejects.toThrow(/undo/)
  await driver.flip(image('v2'), never)
  expect((await said()).map(line => line.split(' ').slice(0, 2).join(' '))).toEqual([
    ...['switch v1', 'switch v2', 'undo v1', 'undo v1', 'switch v2'],
  ])
})

test('undrain keeps failing until the undrain hook succeeds', async () => {
  await started({ switch: 'true', hooks: { drain: 'true', undrain: `echo the balancer is away; . ${at('how')}` } })
  await stage('v1')
  await driver.flip(image('v1'), never)
  for (const how of ['exit 75', 'exit 1']) {
    writeFileSync(at('how'), how)
    await expect(driver.undrain(never)).rejects.toThrow(/the balancer is away/)
  }
  writeFileSync(at('how'), 'exit 0')
  await driver.undrain(never)
})

test("a restarted daemon waits for the previous daemon's `switch` command before running its own", async () => {
  // The command checks that its stdout is a file. With a pipe, a write after the daemon has exited would kill the
  // command.
  const config = {
    switch: `test -f /proc/self/fd/1 && echo begin >> ${at('said')}; sleep 0.5; echo end >> ${at('said')}`,
  }
  await started(config)
  await stage('v1')
  const first = driver
  const flipping = first.flip(image('v1'), never)
  await eventually('it to begin', () => existsSync(at('said')))
  await started(config)
  await driver.flip(image('v1'), never)
  await flipping
  expect(await said()).toEqual(['begin', 'end', 'begin', 'end'])
  await first.stop({ leaveRunning: true })
})

test('resumes an interrupted rollback after a daemon restart', async () => {
  const config = { switch: `. ${at('how')}`, undo: says('undo', `. ${at('back')}`) }
  await started(config)
  writeFileSync(at('how'), 'exit 0')
  await stage('v1')
  await driver.flip(image('v1'), never)
  await stage('v2')
  for (const file of ['how', 'back']) writeFileSync(at(file), 'exit 1')
  await expect(driver.flip(image('v2'), never)).rejects.toThrow(/switch/)
  await expect(driver.flip(image('v1'), never)).rejects.toThrow(/undo/)
  await driver.stop({ leaveRunning: true })
  writeFileSync(at('back'), 'exit 0')
  await started(config)
  await eventually('it to be well', () => driver.health().health === 'passing')
  expect(await said()).toHaveLength(2)
})

test('activating an image fails if the configured switch command cannot be started', async () => {
  await started({ switch: 'true' })
  await stage('v1')
  await unseal(at('slots'))
  rmSync(at('slots/a'), { recursive: true })
  await expect(driver.flip(image('v1'), never)).rejects.toThrow(/failed to start in/)
})

test('runs `undo` with an empty FLEET_IMAGE to revert a first install, and gives up on the fifth failure', async () => {
  await started({ switch: 'true', undo: `test -z "$FLEET_IMAGE$FLEET_DIRECTORY" && test -e version && . ${at('how')}` })
  await stage('v1')
  await driver.flip(image('v1'), never)
  writeFileSync(at('how'), 'exit 1')
  const results: unknown[] = []
  for (let attempt = 0; attempt < 5; attempt++)
    results.push(await driver.flip(INSTALLED_SYSTEM, never).catch(error => flipFailure(error).why))
  expect(results).toEqual(['failed', 'failed', 'failed', 'failed', 'refused'])
  writeFileSync(at('how'), 'exit 0')
  await driver.flip(INSTALLED_SYSTEM, never)
  expect(driver.current().digest).toBeUndefined()
})

test('marks an image as failed if fleetd keeps restarting before the image is verified', async () => {
  await started({ switch: 'true' })
  await stage('v1')
  await driver.flip(image('v1'), never, { token: 3 })
  const states: unknown[] = []
  for (let start = 0; start < 6; start++) {
    await driver.stop({ leaveRunning: true })
    await started({ switch: 'true' })
    states.push(driver.system!.report()?.state)
  }
  expect(states).toEqual([...Array(5).fill('on-trial'), 'failed'])
  await driver.settle()
  expect(driver.system!.report()).toBeNull()
})

test('still reports the same current image if the `booted` command fails after a daemon restart', async () => {
  await started({ switch: 'true', booted: 'exit 1' })
  await stage('v1')
  await driver.flip(image('v1'), never)
  await driver.stop({ leaveRunning: true })
  await started({ switch: 'true', booted: 'exit 1' })
  expect(driver.current().digest).toBe(image('v1'))
})
