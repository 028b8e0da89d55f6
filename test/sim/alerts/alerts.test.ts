import { describe, expect, test } from 'vitest'
import { SWEEP, seedCount } from '../seeds.ts'
import { DETECTION_MS, type PlantedFault, World } from './world.ts'

// Invariant A1: trouble that lasts is reported once, within 30 s, and again when it is over. Only a partition, a failed
// delivery or a sender's death repeats an alert, and then with the same id.

const LIMIT_MS = 30_000
const APP = 'app/default/app'

function expectOnce(world: World, key: string, status: string, knownAt: number, limitMs = LIMIT_MS): void {
  const found = world.changes().filter(each => each.key === key && each.status === status && each.arrivedAt >= knownAt)
  expect(found, `${key} ${status}`).toHaveLength(1)
  expect(found[0]!.arrivedAt - knownAt, `the delay of ${key} ${status}`).toBeLessThanOrEqual(limitMs)
}

/** The first reporter and sender dies, or can no longer write, at any moment while an app fails. */
function losesReporter(seed: number, fault?: PlantedFault): void {
  const world = new World(3 + (seed % 5), seed, fault)
  const [first, last] = [world.hosts[0]!, world.hosts.at(-1)!]
  const began = world.now
  last.isFailing = true
  world.run(1_000 * (seed % 20))
  // Until the sender's receipt has spread, nobody else can know that a message has arrived.
  if (world.received.length > 0) world.run(2_000)
  const diedAt = world.now
  if (seed % 3 === 0) first.isMute = true
  else first.isUp = false
  world.run(60_000)
  if (first.isMute) {
    const ids = world.changes().map(({ id }) => id)
    expect(new Set(ids).size, 'the alerts that arrived').toBe(1)
    expect(world.received[0]!.at - began).toBeLessThanOrEqual(LIMIT_MS)
    return
  }
  expectOnce(world, APP, 'firing', began)
  expectOnce(world, `host/default/${first.name}`, 'firing', diedAt + DETECTION_MS)
  const repairedAt = world.now
  last.isFailing = false
  first.restart(world.now)
  world.run(120_000)
  expectOnce(world, APP, 'resolved', repairedAt)
  expectOnce(world, `host/default/${first.name}`, 'resolved', repairedAt)
  expect(world.changes()).toHaveLength(4)
}

/** Both sides of a partition see the same app fail. */
function splits(seed: number, fault?: PlantedFault): void {
  const world = new World(6, seed, fault)
  for (const host of world.hosts) host.isFailing = true
  world.run(1_000 * (seed % 9))
  for (const host of world.random.shuffle(world.hosts).slice(0, 3)) host.side = 1
  world.run(60_000)
  const ids = world.changes().flatMap(({ key, id }) => (key === APP ? id : []))
  expect(ids).toEqual([ids[0], ids[0]])
}

/** A host loses its whole network for a while, and believes that all others are down. */
function cutsOff(seed: number, fault?: PlantedFault): void {
  const world = new World(5, seed, fault)
  const host = world.hosts[seed % 5]!
  Object.assign(host, { side: 1, canReachReceiver: false })
  world.run(40_000 + 1_000 * world.random.int(600))
  Object.assign(host, { side: 0, canReachReceiver: true })
  world.run(300_000)
  const key = `host/default/${host.name}`
  expect(world.changes().map(each => `${each.key} ${each.status}`)).toEqual([`${key} firing`, `${key} resolved`])
}

/** Everything goes wrong at random. Once faults stop, the receiver must know exactly what is still wrong. */
function endures(seed: number, fault?: PlantedFault): void {
  const world = new World(3 + (seed % 4), seed, fault)
  const { random, hosts } = world
  for (let round = 0; round < 25; round++) {
    const host = hosts[random.int(hosts.length)]!
    const faults = [
      () => (host.isUp ? Object.assign(host, { isUp: false }) : host.restart(world.now)),
      () => Object.assign(host, { isFailing: !host.isFailing }),
      () => Object.assign(host, { side: 1 - host.side }),
      () => Object.assign(host, { canReachReceiver: !host.canReachReceiver }),
      () => Object.assign(world, { receiver: (['up', 'down', 'timeout'] as const)[random.int(3)] }),
    ]
    faults[random.int(faults.length)]!()
    world.run(1_000 * random.int(40))
  }
  world.receiver = 'up'
  for (const host of hosts) {
    if (!host.isUp) host.restart(world.now)
    Object.assign(host, { side: 0, canReachReceiver: true })
  }
  world.run(25 * 60_000)
  const over = new Set(world.changes().flatMap(({ id, status }) => (status === 'resolved' ? id : [])))
  const open = new Set(world.changes().flatMap(({ id, key }) => (over.has(id) ? [] : key)))
  const wrong = hosts.some(({ isFailing }) => isFailing) ? [APP] : []
  expect([...open], 'what the receiver takes for open').toEqual(wrong)
  for (const { table, outbox } of hosts) {
    expect(table.open().map(({ change }) => change.key)).toEqual(wrong)
    expect(outbox.isEmpty).toBe(true)
  }
}

const SCENARIOS = { losesReporter, splits, cutsOff, endures }
const seeds = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1)

test.each([
  ['trouble is reported once within 30 s, although its reporter dies', losesReporter],
  ['both sides of a partition give an alert the same id', splits],
  ['a host that was cut off raises no false alarm when it returns', cutsOff],
  ['once faults stop, the receiver knows exactly what is wrong', endures],
])('%s', (_, scenario) => {
  for (const seed of seeds(seedCount(50)))
    try {
      scenario(seed)
    } catch (cause) {
      throw new Error(`seed ${seed}: ${(cause as Error).message}`, { cause })
    }
})

test.runIf(SWEEP)('a hundred hosts that fail within half a minute make a few messages', () => {
  const world = new World(120, 1)
  const doomed = world.random.shuffle(world.hosts).slice(0, 100)
  for (let at = 0; at < doomed.length; at += 4) {
    for (const host of doomed.slice(at, at + 4)) host.isUp = false
    world.run(1_000)
  }
  world.run(60_000)
  expect(
    world
      .changes()
      .map(({ hosts }) => hosts[0])
      .sort(),
  ).toEqual(doomed.map(({ name }) => name).sort())
  expect(world.received.length).toBeLessThanOrEqual(4)
})

test('an app that flaps for an hour makes a few messages, and one after it has settled', () => {
  const world = new World(3, 1)
  for (let minute = 0; minute < 120; minute++) {
    world.hosts[1]!.isFailing = minute % 2 === 0
    world.run(30_000)
  }
  expect(world.changes().map(({ status }) => status)).toEqual(['firing', 'resolved', 'firing', 'resolved', 'firing'])
  world.run(120_000)
  expect(world.changes().at(-1)!.status).toBe('resolved')
})

test('a daemon that restarts within seconds is not reported', () => {
  const world = new World(3, 1)
  world.hosts[0]!.isUp = false
  world.run(DETECTION_MS + 8_000)
  world.hosts[0]!.restart(world.now)
  world.run(60_000)
  expect(world.received).toEqual([])
})

test('a member cannot suppress an alert by using up its id', () => {
  const [rehearsal, world] = [new World(3, 1), new World(3, 1)]
  for (const isFailing of [true, false, true]) {
    rehearsal.hosts[1]!.isFailing = isFailing
    rehearsal.run(60_000)
  }
  const [, ended, next] = rehearsal.changes()
  for (const { table, id } of world.hosts) table.apply([{ ...next!, status: 'resolved' }, ended!], id, ended!.since)
  world.hosts[1]!.isFailing = true
  world.run(60_000)
  expect(world.changes()).toMatchObject([{ key: APP, status: 'firing' }])
})

describe.runIf(SWEEP)('planted faults', () => {
  test.each([
    ['no-receipts', 'losesReporter'],
    ['no-standby', 'losesReporter'],
    ['own-ids', 'splits'],
    ['trusts-minority', 'cutsOff'],
    ['no-retries', 'endures'],
  ] as const)('%s is caught', (fault, scenario) => {
    expect(() => {
      for (const seed of seeds(20)) SCENARIOS[scenario](seed, fault)
    }).toThrow(/expected/)
  })
})
