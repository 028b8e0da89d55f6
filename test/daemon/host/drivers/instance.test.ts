import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createDriver, type Driver, type Succession } from '../../../../daemon/host/drivers/index.ts'
import { type Digest, seededRandom } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'
import { hostIn, image, type Lab, lab, never, node, parse, quiet } from './support.ts'

let place: Lab
let driver: Driver
let members: NonNullable<ReturnType<Succession['find']>>[]
let forgotten: string[]
beforeEach(() => {
  place = lab()
  members = []
  forgotten = []
})
afterEach(async () => {
  await driver.stop({ leaveRunning: false })
  await place.close()
})

const said = async (): Promise<string[]> =>
  (await readFile(join(place.directory, 'said'), 'utf8').catch(() => '')).split('\n').filter(line => line !== '')
const says = (name: string, then = 'true'): string =>
  `echo "${name} $FLEET_HOST" >> ${join(place.directory, 'said')}; ${then}`

async function started(config: Record<string, unknown> = {}, launched?: Succession['launched']): Promise<void> {
  const succession: Succession = {
    name: 'web-1',
    launched,
    createToken: ({ host }) => `for ${host}`,
    find: host => (host.startsWith('web-1-') ? members[0] : undefined),
    forget: host => void forgotten.push(host),
    fetch: async () => undefined,
    auditTail: async () => 'what it did',
  }
  const whole = {
    driver: 'instance',
    image: image('v1'),
    launch: says('launch'),
    terminate: says('terminate'),
    ...config,
  }
  const setting = { layer: 'host', directory: place.directory, node, random: seededRandom(7), log: quiet, succession }
  driver = createDriver(parse(whole), { ...setting, host: hostIn(place.directory) })
  await driver.start()
}
const stage = (version: string): Promise<void> =>
  driver.stage({ digest: image(version) }, directory => writeFile(join(directory, 'version'), version), never)
const joins = (digest: Digest, health: 'passing' | 'unknown' = 'passing'): void => {
  const layers = [{ layer: 'host', digest, version: null, state: 'running', progress: 1 } as const]
  members = [{ id: node, status: 'alive', health, reason: '', layers }]
}

test('gives a replacement host the same name when its launch is repeated after a daemon restart', async () => {
  await started({
    launch: says('launch', `cat version >> ${join(place.directory, 'said')}; echo >> ${join(place.directory, 'said')}`),
  })
  await stage('v2')
  await driver.flip(image('v2'), never)
  await driver.stop({ leaveRunning: true })
  await started()
  await driver.flip(image('v2'), never)
  const [first, version, second] = await said()
  expect(first).toMatch(/^launch web-1-[0-9a-f]{6}$/)
  expect(version).toBe('v2')
  expect(second).toBe(first)
  expect(driver.current().digest).toBe(image('v1'))
})

test('after a restart, the daemon terminates a host that failed to launch, and does so only once', async () => {
  await started({ launch: says('launch', 'exit 1') })
  await stage('v2')
  await expect(driver.flip(image('v2'), never)).rejects.toThrow(/command launch: exit 1/)
  await driver.stop({ leaveRunning: true })
  await started()
  await driver.undrain(never)
  await driver.undrain(never)
  const [launched, ended, ...rest] = await said()
  expect(ended).toBe(launched!.replace('launch', 'terminate'))
  expect(rest).toEqual([])
  expect(forgotten).toEqual([launched!.split(' ')[1]])
  expect(driver.surge!.successor()).toBeUndefined()
})

test('reports the new host healthy once it has joined, runs the image and passes its checks', async () => {
  await started()
  let told = 0
  driver.onHealth(() => {
    told += 1
  })
  await stage('v2')
  await driver.flip(image('v2'), never)
  expect(driver.surge!.successor()).toMatchObject({
    health: 'unknown',
    reason: expect.stringMatching(/has not joined yet/),
  })
  joins(image('v1'))
  expect(driver.surge!.successor()).toMatchObject({
    health: 'unknown',
    reason: expect.stringMatching(/has not yet reported/),
  })
  joins(image('v2'), 'unknown')
  expect(driver.surge!.successor()).toMatchObject({ health: 'unknown' })
  const before = told
  joins(image('v2'))
  expect(driver.surge!.successor()).toMatchObject({ health: 'passing', node })
  await eventually('it to be told', () => told > before)
  members = [{ ...members[0]!, status: 'failed' }]
  expect(driver.surge!.successor()).toMatchObject({ health: 'failing' })
})

test('a rollback terminates the replacement host, and a completed replacement terminates the old host', async () => {
  await started({ hooks: { drain: says('drain'), undrain: says('undrain') } })
  await stage('v2')
  await driver.flip(image('v2'), never)
  await driver.drain(image('v2'), never)
  await driver.undrain(never)
  await driver.surge!.retire(never)
  expect((await said()).map(line => line.replace(/-[0-9a-f]{6}$/, '-x'))).toEqual([
    'launch web-1-x',
    'drain ',
    'undrain ',
    'terminate web-1-x',
    'terminate web-1',
  ])
})

test('a replacement host reports the image it was launched with, not the configured one, and is healthy', async () => {
  await started({ image: image('v0') }, { image: image('v2'), previous: image('v1') })
  expect(driver.current()).toMatchObject({ digest: image('v2'), previous: image('v1') })
  await eventually('it to be well', () => driver.health().health === 'passing')
})

test('a host that has no image yet runs its drain and undrain hooks', async () => {
  await started({ image: undefined, hooks: { drain: says('drain'), undrain: says('undrain') } })
  await driver.drainHost(never)
  await driver.undrainHost({ isRestarted: true }, never)
  await driver.drainHost(never)
  await driver.undrain(never)
  expect(await said()).toEqual(['drain ', 'undrain ', 'drain ', 'undrain '])
})
