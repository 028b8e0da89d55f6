import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { type Driver, stopOrphanedPrograms } from '../../../../daemon/host/drivers/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { freePort } from '../../../support/ports.ts'
import { bundleScript } from '../../../support/script.ts'
import { eventually } from '../../../support/wait.ts'
import {
  ask,
  driverOf,
  image,
  type Lab,
  lab,
  never,
  quiet,
  runningIn,
  server,
  serverConfig,
  textOf,
} from './support.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')

describe('program adoption after a daemon restart', () => {
  let place: Lab
  let port: number
  const children: ChildProcess[] = []
  const drivers: Driver[] = []

  beforeEach(async () => {
    place = lab()
    port = await freePort()
  })
  afterEach(async () => {
    for (const child of children.splice(0)) child.kill('SIGKILL')
    for (const driver of drivers.splice(0)) await driver.stop({ leaveRunning: false })
    await place.close()
  })

  /** Spawns a minimal daemon that runs the driver, waits until its output matches `line`, and kills it with SIGKILL. */
  const runAndKill = async (task: 'run' | 'stage', line: RegExp): Promise<RegExpExecArray> => {
    const config = JSON.stringify(serverConfig(port))
    const child = spawn(
      process.execPath,
      [await bundleScript(join(import.meta.dirname, 'host-child.ts')), place.directory, config, task],
      { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'] },
    )
    children.push(child)
    let text = ''
    child.stdout.setEncoding('utf8').on('data', chunk => {
      text += chunk
    })
    const ended = new Promise(done => child.once('exit', done))
    const match = await eventually('the host process', () => line.exec(text) ?? undefined, { seen: () => text })
    child.kill('SIGKILL')
    await ended
    return match
  }
  const open = async (more: Record<string, unknown> = {}): Promise<Driver> => {
    const driver = driverOf(place.directory, serverConfig(port, more))
    drivers.push(driver)
    await driver.start()
    return driver
  }
  const healthy = (driver: Driver): Promise<unknown> =>
    eventually('the program to be healthy', () => driver.health().health === 'passing', { seen: () => driver.health() })

  it('resumes supervising the program that a killed daemon left running', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    await eventually('the program to answer without its daemon', async () => (await ask(port)) === `v1 ${pid}`)
    const driver = await open()
    expect(driver.state()).toMatchObject({ state: 'running', pid: Number(pid) })
    await healthy(driver)
    expect(runningIn(place.directory)).toEqual([Number(pid)])
    // An adopted program is supervised like any other, so it is restarted when it exits.
    process.kill(Number(pid), 'SIGKILL')
    await eventually(
      'it to be started again',
      () => driver.state().state === 'running' && driver.state().pid !== Number(pid),
    )
    await healthy(driver)
  })

  it('switching to a new image stops the program that the previous daemon started', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    const driver = await open()
    await driver.stage({ digest: image('v2') }, server('v2'), never)
    await driver.flip(image('v2'), never)
    await healthy(driver)
    expect(existsSync(`/proc/${pid}/cwd`)).toBe(false)
    expect(await ask(port)).toMatch(/^v2 /)
  })

  it('does not restart a program left by the previous daemon, even if its configuration has changed', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    const driver = await open({ env: { PORT: String(port), EXTRA: '1' } })
    expect(driver.state().pid).toBe(Number(pid))
  })

  it("leaves an unrelated process alone if it has reused the program's pid", async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    process.kill(Number(pid), 'SIGKILL')
    await eventually('the program to be gone', () => runningIn(place.directory).length === 0)
    const other = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'], { detached: true, stdio: 'ignore' })
    children.push(other)
    const file = join(place.directory, 'program.json')
    const entry = JSON.parse(textOf(file))
    await writeFile(file, JSON.stringify({ ...entry, process: { ...entry.process, pid: other.pid } }))
    const driver = await open()
    await healthy(driver)
    expect(driver.state().pid).not.toBe(other.pid)
    await driver.stop({ leaveRunning: false })
    expect(other.exitCode).toBeNull()
    expect(other.signalCode).toBeNull()
  })

  it("ignores the program's saved pid if it was recorded before the last boot", async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    const file = join(place.directory, 'program.json')
    await writeFile(file, JSON.stringify({ ...JSON.parse(textOf(file)), boot: 'another' }))
    const driver = await open({ checks: [] })
    expect(driver.state().pid).not.toBe(Number(pid))
  })

  it('finds the running program even if the daemon was killed before saving its pid', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    const file = join(place.directory, 'program.json')
    await writeFile(file, JSON.stringify({ ...JSON.parse(textOf(file)), process: null }))
    const driver = await open()
    expect(driver.state().pid).toBe(Number(pid))
    expect(runningIn(place.directory)).toEqual([Number(pid)])
  })

  it('finds the running program even if program.json is empty', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    await writeFile(join(place.directory, 'program.json'), '')
    const driver = await open()
    expect(driver.state().pid).toBe(Number(pid))
    expect(runningIn(place.directory)).toEqual([Number(pid)])
  })

  it('stops a leftover program if the saved state lists no installed image', async () => {
    await runAndKill('run', /pid (\d+)/)
    await writeFile(join(place.directory, 'slots.json'), '{"slots":{},"current":null,"previous":null}')
    const driver = await open()
    expect(driver.state().state).toBe('stopped')
    expect(runningIn(place.directory)).toEqual([])
  })

  it('discards a partly unpacked image and keeps the program running', async () => {
    const [, pid] = await runAndKill('run', /pid (\d+)/)
    await runAndKill('stage', /staging/)
    expect(existsSync(join(place.directory, 'slots/b/half'))).toBe(true)
    const driver = await open()
    expect(driver.state().pid).toBe(Number(pid))
    expect(driver.holds()).toEqual([image('v1')])
    expect(existsSync(join(place.directory, 'slots/b'))).toBe(false)
  })

  it('kills the orphaned children of a program that died while the daemon was down', async () => {
    const command = ['sh', '-c', 'sleep 1000 & wait']
    const first = await open({ command, checks: [] })
    await first.stage({ digest: image('v1') }, server('v1'), never)
    await first.flip(image('v1'), never)
    const { pid } = first.state()
    await first.stop({ leaveRunning: true })
    drivers.length = 0
    const child = await eventually('what it starts', () => runningIn(place.directory).find(other => other !== pid))
    process.kill(pid!, 'SIGKILL')
    await eventually('the program to be gone', () => !runningIn(place.directory).includes(pid!))
    expect(runningIn(place.directory)).toEqual([child])
    const second = await open({ command, checks: [] })
    expect(second.state().state).toBe('running')
    expect(runningIn(place.directory)).not.toContain(child)
  })

  it('stops only the programs of layers that were removed from the configuration', async () => {
    for (const layer of ['old', 'kept']) {
      const driver = driverOf(join(place.directory, layer), serverConfig(await freePort()))
      await driver.start()
      await driver.stage({ digest: image('v1') }, server('v1'), never)
      await driver.flip(image('v1'), never)
      await driver.stop({ leaveRunning: true })
    }
    await stopOrphanedPrograms(place.directory, new Set(['kept']), { random: seededRandom(1), log: quiet })
    expect(runningIn(join(place.directory, 'old'))).toEqual([])
    expect(runningIn(join(place.directory, 'kept'))).toHaveLength(1)
  })

  it('resumes supervising a program that was left running by a graceful daemon stop', async () => {
    const first = await open()
    await first.stage({ digest: image('v1') }, server('v1'), never)
    await first.flip(image('v1'), never)
    const { pid } = first.state()
    await first.stop({ leaveRunning: true })
    drivers.length = 0
    expect(runningIn(place.directory)).toEqual([pid])
    const second = await open()
    expect(second.state()).toMatchObject({ state: 'running', pid })
    await healthy(second)
  })
})
