import type { MemberEvent } from '../../membership/index.ts'
import { seededRandom } from '../../protocol/index.ts'
import { createWorld, type Host, type World, type WorldOptions } from '../../test/sim/membership/index.ts'

// Each experiment simulates its own fleet in virtual time, with the lan profile and 1 to 4 ms of latency per frame.
// Health reports are disabled: they do not affect failure detection, and gossiping them among 10,000 nodes would take
// 100 million deliveries. The `load` experiment separately measures the cost of gossiping one statement.

export interface Measured {
  readonly what: string
  readonly value: number
  readonly unit: string
}
export type Experiment = (nodes: number) => Measured[]

const SEED = 7
/**
 * The simulated duration of one gossip hop in milliseconds, including verification. The value comes from the Serf
 * benchmark, where two real hops take about 40 ms.
 */
const GOSSIP_HOP = 20
/** The index of the host whose tags are changed. */
const CHANGED = 1
/** The warm-up time in milliseconds. It lets the first probes finish and the nodes' probe rounds drift apart. */
const WARM = 3_000

interface Fleet {
  readonly world: World
  /**
   * How often a live member was wrongly marked as failed. `both` counts the cases in which the observer and the member
   * were both healthy, and `faulty` counts the rest.
   */
  readonly wrong: { both: number; faulty: number }
  readonly wronged: Set<Host>
  /** Correct failure detections of the hosts in `gone`: their count, and the times of the first and last. */
  readonly right: { count: number; first: number; last: number }
  readonly faulty: Set<Host>
  readonly gone: Set<Host>
  /** The number of nodes that have seen the update of host CHANGED, and the time at which the last node saw it. */
  readonly updates: { count: number; last: number }
}

interface Setting extends Pick<WorldOptions, 'loss' | 'frames'> {
  /** The number of nodes that are members from the start. The rest are not started yet. */
  readonly assembled?: number
}

function fleet(nodes: number, { loss = 0, frames = 'counted', assembled = nodes }: Setting = {}): Fleet {
  const wrong = { both: 0, faulty: 0 }
  const right = { count: 0, first: Number.POSITIVE_INFINITY, last: 0 }
  const updates = { count: 0, last: 0 }
  const [wronged, faulty, gone] = [new Set<Host>(), new Set<Host>(), new Set<Host>()]
  const onEvent = (host: Host, of: Host, event: MemberEvent): void => {
    if (event === 'update' && of === world.hosts[CHANGED]) {
      updates.count += 1
      updates.last = world.now
    }
    if (event !== 'failed') return
    if (gone.has(of)) {
      right.count += 1
      right.first = Math.min(right.first, world.now)
      right.last = world.now
    } else if (faulty.has(of) || faulty.has(host)) wrong.faulty += 1
    else {
      wrong.both += 1
      wronged.add(of)
    }
  }
  const world = createWorld({
    seed: SEED,
    nodes,
    loss,
    frames,
    healthReport: 'never',
    gossipGrain: GOSSIP_HOP,
    onEvent,
  })
  showProgress(world)
  if (assembled > 0) {
    world.startTogether(world.hosts.slice(0, assembled))
    world.run(WARM)
  }
  return { world, wrong, wronged, right, faulty, gone, updates }
}

/** Prints the simulated time every 30 seconds of real time. */
function showProgress(world: World): void {
  const began = world.now
  let shownAt = performance.now()
  const look = (): void => {
    world.later(GOSSIP_HOP, look)
    if (performance.now() - shownAt < 30_000) return
    shownAt = performance.now()
    process.stderr.write(`  ${seconds(world.now - began)} s simulated, ${world.sent.statements} statements gossiped\n`)
  }
  look()
}

const some = (world: World, count: number): Host[] =>
  seededRandom(SEED).shuffle(world.hosts.slice(1)).slice(0, Math.max(1, count))
const seconds = (milliseconds: number): number => milliseconds / 1_000

const load: Experiment = nodes => {
  const { world, updates } = fleet(nodes)
  const length = 20
  const quiet = { ...world.sent }
  world.run(length * 1_000)
  const frames = { count: world.sent.frames - quiet.frames, bytes: world.sent.bytes - quiet.bytes }
  const before = { ...world.sent }
  const began = world.now
  updates.count = 0
  world.retag(world.hosts[CHANGED]!)
  world.until('told', () => updates.count === nodes - 1, 60_000)
  return [
    { what: 'frames sent, quiet', value: frames.count / length / nodes, unit: '/s/node' },
    { what: 'bytes sent, quiet', value: frames.bytes / length / nodes, unit: 'B/s/node' },
    { what: 'one tag changed, known to every member', value: updates.last - began, unit: 'ms' },
    { what: 'copies sent for it', value: (world.sent.gossip - before.gossip) / nodes, unit: '/node' },
    { what: 'bytes sent for it', value: (world.sent.gossipBytes - before.gossipBytes) / nodes, unit: 'B/node' },
  ]
}

/**
 * Stops the victims, and runs the simulation until all survivors have marked them as failed. Returns the times until
 * the first and the last detection, in seconds.
 */
function end(fleetOf: Fleet, victims: readonly Host[], how: 'crash' | 'powerOff', within: number): number[] {
  const { world, right, gone } = fleetOf
  const began = world.now
  for (const victim of victims) gone.add(victim)
  right.count = 0
  right.first = Number.POSITIVE_INFINITY
  for (const victim of victims) world[how](victim)
  const wanted = victims.length * world.running().length
  world.until('failed at all', () => right.count >= wanted, within)
  return [seconds(right.first - began), seconds(right.last - began)]
}

const crashOne: Experiment = nodes => {
  const it = fleet(nodes)
  const [first, second] = some(it.world, 2) as [Host, Host]
  const [firstAt, lastAt] = end(it, [first], 'crash', 60_000) as [number, number]
  it.world.run(2_000)
  const [silentFirst, silentLast] = end(it, [second], 'powerOff', 180_000) as [number, number]
  return [
    { what: 'one killed, first detection', value: firstAt, unit: 's' },
    { what: 'one killed, detected by every member', value: lastAt, unit: 's' },
    { what: 'one silent, first detection', value: silentFirst, unit: 's' },
    { what: 'one silent, detected by every member', value: silentLast, unit: 's' },
    { what: 'healthy members failed meanwhile', value: it.wronged.size, unit: 'members' },
  ]
}

const crashTenth: Experiment = nodes => {
  const it = fleet(nodes)
  const before = { ...it.world.sent }
  const victims = some(it.world, nodes / 10)
  const [firstAt, lastAt] = end(it, victims, 'crash', 120_000) as [number, number]
  const { bytes, gossipBytes } = it.world.sent
  return [
    { what: '10 % killed, first detection', value: firstAt, unit: 's' },
    { what: '10 % killed, all detected by every member', value: lastAt, unit: 's' },
    {
      what: 'bytes sent by each meanwhile',
      value: (bytes + gossipBytes - before.bytes - before.gossipBytes) / (nodes - victims.length),
      unit: 'B/node',
    },
    { what: 'healthy members failed meanwhile', value: it.wronged.size, unit: 'members' },
  ]
}

const LOSS_LASTS = 60
const lossy =
  (share: number): Experiment =>
  nodes => {
    const it = fleet(nodes, { loss: share })
    const before = { ...it.world.sent }
    it.world.run(LOSS_LASTS * 1_000)
    const { bytes, gossipBytes, statements } = it.world.sent
    const percent = `${share * 100} % packet loss`
    return [
      {
        what: `${percent}, healthy members marked failed`,
        value: it.wronged.size,
        unit: `members in ${LOSS_LASTS} s`,
      },
      { what: `${percent}, false failures`, value: it.wrong.both, unit: `pairs in ${LOSS_LASTS} s` },
      { what: `${percent}, broadcasts`, value: (statements - before.statements) / LOSS_LASTS, unit: '/s' },
      {
        what: `${percent}, bytes sent`,
        value: (bytes + gossipBytes - before.bytes - before.gossipBytes) / LOSS_LASTS / nodes,
        unit: 'B/s/node',
      },
    ]
  }

/** Returns the percentage of (healthy, faulty) node pairs in which the healthy node lists the other as failed. */
function heldFailed({ world, faulty }: Fleet): number {
  let count = 0
  let pairs = 0
  for (const host of world.hosts) {
    if (faulty.has(host)) continue
    for (const other of faulty) if (host.process?.failed.has(other)) count += 1
    pairs += faulty.size
  }
  return (100 * count) / pairs
}

/**
 * Returns the number of times to turn a fault on and off. Large fleets get only one such cycle, because simulating it
 * for 10,000 nodes takes ten minutes.
 */
const cyclesFor = (nodes: number): number => (nodes > 1_000 ? 1 : 3)
const deafTwenty: Experiment = nodes => {
  const it = fleet(nodes, { frames: 'handed' })
  const cycles = cyclesFor(nodes)
  for (const host of some(it.world, nodes / 100)) it.faulty.add(host)
  const held: number[] = []
  for (let cycle = 0; cycle < cycles; cycle++) {
    for (const deaf of [true, false]) {
      for (const host of it.faulty) it.world.deafen(host, deaf)
      it.world.run(20_000)
      held.push(heldFailed(it))
    }
  }
  return [
    { what: '1 % deaf 20 s on and off: failed, after 20 s on', value: held[0]!, unit: '% of pairs' },
    { what: '1 % deaf 20 s on and off: failed, after 20 s off', value: held[1]!, unit: '% of pairs' },
    { what: '1 % deaf on and off: healthy failed at healthy', value: it.wronged.size, unit: 'members' },
    ...(cycles === 1 ? [] : [{ what: `failed after ${cycles} times, on`, value: held.at(-2)!, unit: '% of pairs' }]),
  ]
}

const lossOnOne: Experiment = nodes => {
  const it = fleet(nodes, { frames: 'handed' })
  for (const host of some(it.world, nodes / 100)) {
    host.loss.in = 0.8
    host.loss.out = 0.8
    it.faulty.add(host)
  }
  it.world.run(60_000)
  return [
    { what: '80 % loss at 1 %: failed after 60 s', value: heldFailed(it), unit: '% of pairs' },
    { what: '80 % loss at 1 %: healthy failed at healthy', value: it.wronged.size, unit: 'members' },
  ]
}

const stalls: Experiment = nodes => {
  const it = fleet(nodes, { frames: 'handed' })
  const { world } = it
  const random = seededRandom(SEED)
  for (const host of some(world, nodes / 20)) {
    it.faulty.add(host)
    world.pause(host, 5_000 + random.int(25_000))
  }
  world.run(45_000)
  return [
    { what: '5 % stalled 5 to 30 s: healthy failed at healthy', value: it.wronged.size, unit: 'members' },
    { what: 'false failures, both healthy', value: it.wrong.both, unit: 'pairs' },
    { what: 'stalled failed at somebody, or by a stalled one', value: it.wrong.faulty, unit: 'pairs' },
    { what: 'stalled still failed after 45 s', value: heldFailed(it), unit: '% of pairs' },
  ]
}

const partition: Experiment = nodes => {
  const { world } = fleet(nodes, { frames: 'handed' })
  const half = nodes / 2
  const sides = [world.hosts.slice(0, half), world.hosts.slice(half)] as const
  const held = (count: number): boolean => world.hosts.every(host => host.process!.failed.size === count)
  world.partition(sides)
  const split = world.until('split', () => held(half), 300_000)
  world.run(10_000)
  world.heal()
  const healed = world.until('healed', () => held(0), 300_000)
  return [
    { what: 'partition: detected by every member', value: seconds(split), unit: 's' },
    { what: 'partition healed: full membership restored', value: seconds(healed), unit: 's' },
  ]
}

const joined =
  (share: number): Experiment =>
  nodes => {
    const { world } = fleet(nodes, { assembled: nodes * (1 - share) })
    const before = { ...world.sent }
    for (const host of world.hosts.filter(each => each.process === undefined)) {
      world.start(host)
      world.run(1)
    }
    const took = world.until('joined', world.agreed, 300_000)
    const { bytes, gossipBytes } = world.sent
    return [
      { what: 'started 1 ms apart, full membership after the last start', value: seconds(took), unit: 's' },
      {
        what: 'bytes sent by each meanwhile',
        value: (bytes + gossipBytes - before.bytes - before.gossipBytes) / nodes,
        unit: 'B/node',
      },
    ]
  }

/**
 * The experiments by name. `about` explains the figures. `most` is the largest fleet size to run (1,000 by
 * default), to limit the run time. Selecting the experiment with `--only` lifts that limit.
 */
export const EXPERIMENTS: Readonly<Record<string, { run: Experiment; about: string; most?: number }>> = {
  load: {
    run: load,
    most: 10_000,
    about:
      'Load: frames that a node sends while nothing happens, over 20 s; copies of gossip for one statement to everybody',
  },
  'crash-one': {
    run: crashOne,
    most: 10_000,
    about:
      'One node ends: killed, its host resets connections; silent, its host is gone. Until everybody derives failed',
  },
  'crash-10': { run: crashTenth, most: 10_000, about: 'One in ten is killed in one moment' },
  'loss-1': { run: lossy(0.01), about: 'One frame, copy of gossip and dial in a hundred is lost, everywhere' },
  'loss-10': {
    run: lossy(0.1),
    about: 'Every tenth frame, copy of gossip and dial is lost, everywhere; pairs are (who holds, whom)',
  },
  'loss-30': { run: lossy(0.3), about: 'Three in ten are lost' },
  'deaf-1': {
    run: deafTwenty,
    about:
      'Rapid, first: nothing gets through to one node in a hundred for 20 s, then all does for 20 s, again and again',
  },
  'lossy-1': { run: lossOnOne, about: 'Rapid, second: four of five frames to and from one node in a hundred are lost' },
  stalls: {
    run: stalls,
    about: 'Lifeguard, figure 1: one process in twenty stands still for 5 to 30 s; pairs are (who holds, whom)',
  },
  partition: {
    run: partition,
    about:
      'Two halves hear nothing of each other until each holds the other for failed, and 10 s more; then all is well again',
  },
  'join-10': { run: joined(0.1), about: 'One in ten start, a millisecond apart, and join the others' },
  join: { run: joined(1), about: 'All start, a millisecond apart, and join the first' },
}
