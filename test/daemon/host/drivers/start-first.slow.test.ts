import { chmodSync, existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createDriver, type Driver } from '../../../../daemon/host/drivers/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { lacks } from '../../../support/needs.ts'
import { ask, hostIn, image, type Lab, lab, never, node, quiet, runningIn, server, textOf } from './support.ts'

const SOON = { timeout: 20_000, interval: 20 }
const PORT = '${FLEET_PORT}'
const TOKEN = { token: 7 }

let place: Lab
let driver: Driver
let settingsOf: Map<string, object>

async function startDriver(): Promise<void> {
  const { directory } = place
  const manifestOf = (digest: string) => ({ kind: 'tree', release: { run: settingsOf.get(digest), secrets: {} } })
  const host = { ...hostIn(directory), manifestOf, releaseUsers: ['root', 'nobody'] }
  driver = createDriver(undefined, { layer: 'app', directory, node, random: seededRandom(7), log: quiet, host })
  await driver.start()
}

async function restartDriver(meanwhile = (): unknown => undefined): Promise<void> {
  await driver.stop({ leaveRunning: true })
  meanwhile()
  await startDriver()
}

function stage(version: string, more = {}): Promise<void> {
  settingsOf.set(image(version), {
    command: [process.execPath, 'server.mjs'],
    user: 'root',
    env: { PORT },
    checks: [{ http: `http://127.0.0.1:${PORT}/`, interval: '20ms', timeout: '5s' }],
    services: { web: { port: PORT, drain: '10ms' } },
    usesFleetPort: true,
    order: 'start-first',
    ...more,
  })
  return driver.stage({ digest: image(version) }, server(version), never)
}

const port = (): number => driver.settings().services[0]!.port
const untilServed = (version: string) => expect.poll(() => ask(port()), SOON).toMatch(new RegExp(`^${version} `))
const untilHealthy = () => expect.poll(() => driver.judgedHealth!().health, SOON).toBe('passing')
const servers = (): number[] => runningIn(join(place.directory, 'slots'))

async function startBeside(version: string, more = {}): Promise<void> {
  await stage(version, more)
  await driver.overlap!.start(image(version), never, TOKEN)
}

beforeEach(async () => {
  place = lab()
  chmodSync(place.directory, 0o755)
  settingsOf = new Map()
  await startDriver()
  await stage('v1')
  await driver.flip(image('v1'), never)
  await untilHealthy()
})
afterEach(async () => {
  await driver.stop({ leaveRunning: false })
  await place.close()
})

test('the traffic returns to the old instance as soon as the new one exits, and nothing is promoted', async () => {
  const old = await ask(port())
  // The program starts only once, so that it stays down.
  await startBeside('v2', { command: `mkdir "$FLEET_DATA/started" && exec ${process.execPath} server.mjs` })
  await untilServed('v2')
  await ask(port(), '/crash')
  await expect.poll(() => ask(port()), SOON).toBe(old)
  expect([driver.health().health, driver.judgedHealth!().health]).toEqual([
    'passing',
    expect.not.stringMatching('passing'),
  ])
  await expect.poll(() => driver.judgedHealth!().health, SOON).toBe('failing')
  expect(await driver.overlap!.promote(never, TOKEN)).toBe(false)
  await driver.overlap!.end(never)
  expect([await ask(port()), servers().length, driver.current().digest]).toEqual([old, 1, image('v1')])
})

test("a new instance whose service's own check fails gets no traffic", async () => {
  const checks = [{ exec: 'exit 1', interval: '20ms' }]
  await startBeside('v2', { services: { web: { port: PORT, checks } } })
  await expect
    .poll(driver.judgedHealth!, SOON)
    .toEqual({ health: 'failing', reason: expect.stringMatching(/^service web/) })
  await untilServed('v1')
})

test('both instances write to one log, and only the new one is quoted', async () => {
  await startBeside('v2')
  await expect.poll(() => driver.output(1_000, image('v2')), SOON).toBe('version v2 listens\n')
  await untilHealthy()
  expect(await driver.overlap!.promote(never, TOKEN)).toBe(true)
  await ask(port(), '/crash')
  await expect
    .poll(() => textOf(join(place.directory, 'app.log')), SOON)
    .toBe('version v1 listens\nversion v2 listens\nversion v2 listens\n')
  expect(readdirSync(place.directory).filter(name => name.includes('trial'))).toEqual([])
})

test('a promoted instance has the environment of a current one, and keeps its port when it restarts', async () => {
  await startBeside('v2')
  await untilServed('v2')
  const promoted = port()
  await driver.overlap!.promote(never, TOKEN)
  const env = JSON.parse((await ask(promoted, '/env'))!)
  expect(env).toMatchObject({ FLEET_PORT: `${promoted}`, FLEET_SLOT: 'b', FLEET_IMAGE_CURRENT: image('v2') })
  await ask(promoted, '/crash')
  await untilServed('v2')
  expect(port()).toBe(promoted)
})

test.each([
  ['its records', []],
  ['no record of either process, as after a full disk', ['program.json', 'green-program.json']],
])('a restarted daemon with %s adopts both instances on their ports', async (_, lost) => {
  await startBeside('v2')
  await untilServed('v2')
  const before = [port(), servers()]
  await restartDriver(() => lost.map(name => rmSync(join(place.directory, name))))
  await untilHealthy()
  expect([port(), servers()]).toEqual(before)
  expect(await driver.overlap!.promote(never, TOKEN)).toBe(true)
  await restartDriver()
  await untilHealthy()
  expect([port(), servers().length, driver.overlap!.promotedUnder()]).toEqual([before[0], 1, 7])
  await driver.settle()
  expect(driver.overlap!.promotedUnder()).toBeUndefined()
})

test('a daemon that has lost the record of its instances stops the one that it does not know', async () => {
  await startBeside('v2')
  await untilServed('v2')
  await restartDriver(() => rmSync(join(place.directory, 'instances.json')))
  await untilServed('v1')
  expect(servers()).toHaveLength(1)
})

test('an update that stops first leaves the files that every fleetd knows', async () => {
  await startBeside('v2')
  await untilServed('v2')
  await driver.overlap!.promote(never, TOKEN)
  await stage('v3', { order: 'stop-first' })
  expect(await driver.overlap!.isPossible(image('v3'))).toBe(false)
  await driver.flip(image('v3'), never)
  await untilServed('v3')
  const exists = (name: string) => existsSync(join(place.directory, name))
  expect(['program.json', 'green-program.json', 'instances.json'].map(exists)).toEqual([true, false, false])
  expect(servers()).toHaveLength(1)
})

test('a removal stops both instances', async () => {
  await startBeside('v2')
  await untilServed('v2')
  await driver.remove(never)
  expect(servers()).toEqual([])
})

test.skipIf(lacks('root'))('a release that runs as another user does not start first', async () => {
  await stage('v2')
  expect(await driver.overlap!.isPossible(image('v2'))).toBe(true)
  await stage('v3', { user: 'nobody' })
  expect(await driver.overlap!.isPossible(image('v3'))).toBe(false)
})

test.skipIf(lacks('root'))('a release that cannot be resolved leaves the old one running', async () => {
  const old = await ask(port())
  await stage('v3')
  settingsOf.set(image('v3'), { ...settingsOf.get(image('v3')), user: 'nosuchuser' })
  expect(await driver.overlap!.isPossible(image('v3'))).toBe(true)
  await expect(driver.overlap!.start(image('v3'), never, TOKEN)).rejects.toMatchObject({ code: 'refused' })
  expect(await ask(port())).toBe(old)
})

test("the remaining instance's undrain hook follows the other's drain hook", async () => {
  const hooks = (version: string) =>
    Object.fromEntries(['drain', 'undrain'].map(name => [name, `echo ${name} ${version} >>"$FLEET_DATA/hooks"`]))
  for (const [token, version] of ['v2', 'v3'].entries()) {
    await startBeside(version, { hooks: hooks(version) })
    await untilServed(version)
    await driver.overlap!.promote(never, { token })
  }
  expect(textOf(join(place.directory, 'data/app/hooks'))).toBe('drain v2\nundrain v3\n')
})
