import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { processInfo } from '../../daemon/host/drivers/process/process-table.ts'
import { readersOf as readersOfPipe } from '../daemon/host/drivers/logs/support.ts'
import { deploy, expectExit, PATIENT } from '../process/deploy/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { isRunning } from './support.ts'

// One app is started by fleetd 0.3 and one by this version. Both count aloud throughout. The tests run in order.

/** While the file `pause` exists, the app prints nothing, and writes its last number to `last`. */
const COUNTS = `cd "$FLEET_DATA"; i=0
  while sleep 0.1; do
    if [ ! -e pause ]; then seq $((i + 1)) $((i += 50)); else echo $i >last; fi
  done`

let box: Sandbox
let host: Daemon

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web', program: V0_3.fleetd })
  await start('old')
})
afterAll(() => box?.close())

async function start(name: string): Promise<void> {
  expectExit(await deploy(host, join(box.dir, name), { name, run: { command: COUNTS }, rollout: PATIENT }), 0)
}

const readersOf = (app: string) => readersOfPipe(join(host.dir, 'layers', app, 'app.pipe'))

async function expectCounting(): Promise<void> {
  for (const app of ['old', 'new']) {
    const lines = () =>
      readFileSync(join(host.dir, 'layers', app, 'app.log'), 'utf8')
        .split('\n')
        .slice(0, -1)
    const before = lines().length
    await eventually(`more lines of ${app}`, () => lines().length > before + 100)
    expect(lines().findIndex((line, at) => line !== `${at + 1}`)).toBe(-1)
    expect(await readersOf(app)).toHaveLength(1)
  }
}

async function restart(program: string | undefined, apps: number): Promise<void> {
  host = await host.restart({ program })
  await eventually('the adoption', () => host.log().match(/adopted the program/g)?.length === apps)
}

const sharedWriter = async () => processInfo((await readersOf('new'))[0]!)!.parent

test('after an upgrade, a running app keeps the writer that fleetd 0.3 started', async () => {
  const writers = await readersOf('old')
  await restart(undefined, 1)
  await start('new')
  await expectCounting()
  expect(await readersOf('old')).toEqual(writers)
})

test('logging goes on while the daemon is dead, and the next daemon replaces its writer', async () => {
  const writer = await sharedWriter()
  host.kill('SIGKILL')
  await expectCounting()
  await restart(undefined, 2)
  await eventually('the earlier writer to exit', () => !isRunning(writer))
  await expectCounting()
})

test('after a downgrade, fleetd 0.3 leaves a pipe to the shared writer, and takes over if that dies', async () => {
  const standIns = await readersOf('new')
  await restart(V0_3.fleetd, 2)
  await expectCounting()
  expect(await readersOf('new')).toEqual(standIns)

  // Pause the app's output first, because a killed writer loses what it has just read.
  writeFileSync(join(host.dir, 'data/new/pause'), '')
  const log = () => readFileSync(join(host.dir, 'layers/new/app.log'), 'utf8')
  const last = await eventually('the pause', () => readFileSync(join(host.dir, 'data/new/last'), 'utf8') || undefined)
  await eventually('the last line', () => log().endsWith(`\n${last}`))
  process.kill(await sharedWriter(), 'SIGKILL')
  await eventually('the stand-in to exit', () => !isRunning(standIns[0]!))
  rmSync(join(host.dir, 'data/new/pause'))
  await expectCounting()
})
