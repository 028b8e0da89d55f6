import { existsSync, mkdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Driver } from '../../../../daemon/host/drivers/index.ts'
import { unitState } from '../../../../daemon/host/drivers/systemd-unit.ts'
import { eventually } from '../../../support/wait.ts'
import { driverOf, image, type Lab, lab, never } from './support.ts'

describe('systemctl show output', () => {
  const state = (text: string) => unitState('shop.service', text)
  it.each([
    [
      'ActiveState=active\nSubState=running\nMainPID=71\nInvocationID=ab',
      { state: 'running', pid: 71, invocation: 'ab' },
    ],
    ['ActiveState=activating\nSubState=auto-restart\nMainPID=0', { state: 'backoff', pid: undefined }],
    ['ActiveState=activating\nSubState=start', { state: 'starting' }],
    ['ActiveState=deactivating\nSubState=stop-sigterm', { state: 'stopping' }],
    [
      'ActiveState=failed\nSubState=failed\nResult=exit-code',
      { state: 'stopped', reason: 'unit shop.service failed (exit-code)' },
    ],
    ['LoadState=not-found\nActiveState=inactive', { state: 'stopped', reason: 'unit shop.service is not-found' }],
    ['', { state: 'stopped', reason: 'unit shop.service is not known to systemd' }],
  ])('parses the unit state from %j', (text, expected) => {
    expect(state(text)).toMatchObject(expected)
  })
})

// These tests run without systemd. A fake systemctl records its arguments and the symlink's target at each call.
describe('service driver with a fake systemctl', () => {
  let place: Lab
  let driver: Driver
  const path = process.env.PATH
  const at = (name: string): string => join(place.directory, name)

  beforeEach(async () => {
    place = lab()
    mkdirSync(at('bin'))
    writeFileSync(
      at('bin/systemctl'),
      `#!/bin/sh
cd ${place.directory}
[ "$2" = show ] && [ -e mute-once ] && rm mute-once && exit 1
[ "$2" = show ] && { test ! -e mute && cat shown; exit; }
[ "$2" = reset-failed ] && exit
[ -e denied ] && { echo "Access denied" >&2; exit 1; }
[ "$2" = start ] && [ -e hangs ] && sleep 30
echo "$* $(basename "$(readlink current)")" >> called
[ "$2" = stop ] || echo "ActiveState=$(cat becomes)
SubState=x
InvocationID=$(wc -l < called)" > shown
[ "$(cat becomes)" = active ]
`,
      { mode: 0o755 },
    )
    writeFileSync(at('becomes'), 'active')
    process.env.PATH = `${at('bin')}:${path}`
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
  })
  afterEach(async () => {
    await driver.stop({ leaveRunning: true })
    process.env.PATH = path
    await place.close()
  })
  const called = async (): Promise<string[]> => (await readFile(at('called'), 'utf8')).trim().split('\n')
  const goTo = async (version: string): Promise<void> => {
    await driver.stage({ digest: image(version) }, dir => writeFile(join(dir, 'version'), version), never)
    await driver.flip(image(version), never)
  }

  it("points the `current` symlink at the new image's directory and restarts the unit", async () => {
    await goTo('v1')
    await goTo('v2')
    await driver.flip(image('v2'), never)
    expect(await called()).toEqual(['--system restart shop.service a', '--system restart shop.service b'])
    expect(readlinkSync(at('current'))).toBe(at('slots/b'))
    expect(driver.state().state).toBe('running')
    expect(driver.health().health).toBe('passing')
  })

  it('reports failing when the unit has failed', async () => {
    await goTo('v1')
    writeFileSync(at('becomes'), 'failed')
    await goTo('v2')
    expect(driver.current().digest).toBe(image('v2'))
    expect(driver.health()).toMatchObject({ health: 'failing', reason: expect.stringContaining('failed') })
  })

  it.each([
    ['failed', 'ActiveState=failed\nInvocationID=1'],
    ['was restarted', 'ActiveState=active\nInvocationID=2'],
  ])('finds out before its next poll that the unit %s', async (_, shown) => {
    await goTo('v1')
    expect(await driver.hasExitedUnnoticed!()).toBe(false)
    writeFileSync(at('shown'), shown)
    expect(await driver.hasExitedUnnoticed!()).toBe(true)
  })

  it('keeps the old image when systemd refuses to restart the unit', async () => {
    await goTo('v1')
    writeFileSync(at('denied'), '')
    await expect(goTo('v2')).rejects.toThrow(/restart shop\.service: Access denied/)
    expect(driver.current().digest).toBe(image('v1'))
    expect(readlinkSync(at('current'))).toBe(at('slots/a'))
  })

  it('completes a pending unit restart after a daemon crash', async () => {
    await goTo('v1')
    // Simulate a daemon that died just before restarting the unit.
    writeFileSync(at('restart-due'), '')
    await driver.stop({ leaveRunning: true })
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
    await eventually('restarted', async () => (await called()).length === 2)
    expect((await called()).at(-1)).toBe('--system restart shop.service a')
    await eventually('done', () => !existsSync(at('restart-due')))
    await driver.stop({ leaveRunning: true })
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
    await eventually('started', async () => (await called()).at(-1) === '--system start shop.service a')
  })

  it('does not block daemon startup when the unit hangs while starting', async () => {
    await goTo('v1')
    await driver.stop({ leaveRunning: true })
    writeFileSync(at('hangs'), '')
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
    expect(await called()).toHaveLength(1)
  })

  it('still reports the unit as healthy when `systemctl show` fails on every other poll', async () => {
    await goTo('v1')
    // Force a poll by restarting the unit, so that the test need not wait for the poll interval.
    const poll = (name: string) => driver.flip(image('v1'), never, { restartFor: image(name) })
    for (let round = 0; round < 3; round++) {
      writeFileSync(at('mute-once'), '')
      await poll('unanswered')
      expect(existsSync(at('mute-once'))).toBe(false)
      expect([driver.state().state, driver.health().health]).toEqual(['running', 'passing'])
      await poll('answered')
    }
  })

  it('resumes health checks once systemd responds again', async () => {
    await driver.stop({ leaveRunning: true })
    const checks = [{ name: 'well', exec: `test ! -e ${at('sick')}`, interval: '50ms', failures: 1 }]
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service', checks })
    await driver.start()
    await goTo('v1')
    await eventually('it to be well', () => driver.health().health === 'passing')
    writeFileSync(at('mute'), '')
    const seen = new Set<string>()
    driver.onHealth(() => void seen.add(`${driver.state().state} ${driver.health().health}`))
    await eventually('it to count as stopped', () => driver.state().state === 'stopped')
    rmSync(at('mute'))
    await eventually('it to be well again', () => driver.health().health === 'passing')
    writeFileSync(at('sick'), '')
    await eventually('the check to be run', () => driver.health().health === 'failing')
    expect(driver.state().state).toBe('running')
  })

  it('starts the unit when the daemon starts, and stops the unit only when the host leaves the fleet', async () => {
    await goTo('v1')
    await driver.stop({ leaveRunning: true })
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
    await eventually('the unit to be started', async () => (await called()).length === 2)
    await driver.stop({ leaveRunning: false })
    expect((await called()).slice(1)).toEqual(['--system start shop.service a', '--system stop shop.service a'])
    driver = driverOf(place.directory, { driver: 'service', unit: 'shop.service' })
    await driver.start()
  })
})
