import { local } from '../../../membership/index.ts'
import { type Random, seededRandom } from '../../../protocol/index.ts'
import { assemble, createWorld, type Host, type World, type WorldOptions } from './index.ts'

/**
 * The time allowed for convergence after the last fault: a redial, a sync and a suspicion timeout in sequence, plus two
 * heartbeats for an intermittent member to be marked away.
 */
const SETTLES_IN = 240_000

/** Schedules use `LARGE_PLAN` for fleets of at least this size. */
const LARGE = 50

/** Schedule parameters for one fleet size. Durations are in milliseconds. */
interface Plan {
  /** Loss rates for frames, gossip hops and dials. Each schedule picks one. */
  readonly losses: readonly number[]
  /** One in this many schedules starts with the nodes joining each other. The rest start with a converged fleet. */
  readonly assembles: number
  /** One in this many schedules also gossips the health reports of non-intermittent members. */
  readonly healthReport: number
  /** One in this many schedules encodes and decodes frames. The rest skip this, as it takes a third of the run time. */
  readonly coded: number
  readonly steps: number
  /** The maximum random wait after a step: usually `brief`, but `long` for one in `seldom` steps. */
  readonly waits: { readonly brief: number; readonly seldom: number; readonly long: number }
  /** How long to keep running after the views converge, before checking that they still agree. */
  readonly rest: number
}
const SMALL_PLAN: Plan = {
  losses: [0, 0, 0.3],
  assembles: 1,
  healthReport: 1,
  coded: 1,
  steps: 12,
  waits: { brief: 3_000, seldom: 4, long: 60_000 },
  rest: 30_000,
}
/**
 * Large fleets get fewer steps, because a step's CPU time is quadratic in the fleet size. They also get shorter waits,
 * because most effects of a step end within seconds.
 */
const LARGE_PLAN: Plan = {
  losses: [0, 0, 0, 0, 0, 0, 0, 0, 0.01, 0.05, 0.1, 0.3],
  assembles: 12,
  healthReport: 4,
  coded: 20,
  steps: 6,
  waits: { brief: 2_500, seldom: 8, long: 20_000 },
  rest: 5_000,
}

/** Creates a seeded random generator and discards its first outputs, which are similar for adjacent seeds. */
function generatorOf(seed: number): Random {
  const random = seededRandom(seed)
  for (let count = 0; count < 16; count++) random.int(2)
  return random
}

/**
 * Picks a random fleet size, favouring small fleets. A fleet twice as large takes about eight times as long to
 * simulate, so it is picked an eighth as often. For sizes from 50 to 200, the median is 67, 20% exceed 100 and 5%
 * exceed 150.
 */
export function sizeBetween(least: number, most: number, seed: number): number {
  const share = generatorOf(seed).float()
  const [many, few] = [least ** -2, (most + 1) ** -2]
  return Math.floor((many - share * (many - few)) ** -0.5)
}

/**
 * Runs one seeded schedule: assembles a fleet, injects faults, stops the faults and checks that views converge. The
 * other membership invariants are checked throughout. If any check fails, returns the seed, the violations and a log of
 * the actions.
 */
export function runSchedule(options: Partial<WorldOptions> & { seed: number }): string[] {
  const random = generatorOf(options.seed ^ 0x5eed)
  const nodes = options.nodes ?? 5 + random.int(12)
  const plan = nodes < LARGE ? SMALL_PLAN : LARGE_PLAN
  const loss = random.pick(plan.losses)!
  const intermittent = random.int(3)
  const healthReport = random.int(plan.healthReport) > 0 ? 'synced' : 'gossiped'
  const frames = options.seed % plan.coded === 0 ? 'coded' : 'handed'
  const world = createWorld({ profile: local(), loss, intermittent, healthReport, frames, ...options, nodes })
  const log: string[] = loss === 0 ? [] : [`loss ${loss}`]
  try {
    if (random.int(plan.assembles) === 0) assemble(world)
    else world.startTogether()
    for (let step = 0; step < plan.steps; step++) {
      const { brief, seldom, long } = plan.waits
      const did = happen(world, random)
      const wait = 100 + random.int(random.int(seldom) === 0 ? long : brief)
      world.run(wait)
      log.push(`${did} +${wait}`)
    }
    world.heal()
    for (const host of world.hosts) if (host.process === undefined && !host.left && random.int(3) > 0) world.start(host)
    world.until('agreed', world.agreed, SETTLES_IN)
    world.run(plan.rest)
    // Stop the packet loss before checking again, because loss keeps causing occasional suspicions.
    world.lose(0)
    world.until('agreed still', world.agreed, SETTLES_IN)
  } catch (error) {
    return [...world.violations, (error as Error).message, log.join(', ')]
  }
  return world.violations.length === 0
    ? []
    : [`seed ${options.seed}`, ...new Set(world.violations.slice(0, 20)), log.join(', ')]
}

/** Performs a random action and returns its description. Picks a different action if no host is eligible for it. */
function happen(world: World, random: Random): string {
  for (let tries = 0; tries < 20; tries++) {
    const did = attempt(world, random)
    if (did !== undefined) return did
  }
  return 'nothing'
}

function attempt(world: World, random: Random): string | undefined {
  const { hosts } = world
  const some = (filter: (host: Host) => boolean): Host | undefined => random.pick(hosts.filter(filter))
  /** Picks one host in a small fleet, or up to a rack's worth in a large one. */
  const several = (filter: (host: Host) => boolean): Host[] =>
    random.shuffle(hosts.filter(filter)).slice(0, 1 + random.int(Math.max(1, Math.floor(hosts.length / 25))))
  const names = (of: readonly Host[]): string => of.map(host => host.index).join('+')
  const isUp = (host: Host): boolean => host.process !== undefined && !host.revoked
  const isDown = (host: Host): boolean => host.process === undefined && !host.left && !host.revoked
  const up = some(isUp)
  const other = some(host => host !== up)
  if (up === undefined || other === undefined) return undefined
  const many = world.running().filter(host => !host.revoked).length > 3
  switch (random.int(13)) {
    case 0: {
      if (!many) return undefined
      const ended = several(isUp)
      for (const host of ended) world.crash(host)
      return `crash ${names(ended)}`
    }
    case 1: {
      if (!many) return undefined
      const ended = several(isUp)
      for (const host of ended) world.powerOff(host)
      return `power off ${names(ended)}`
    }
    case 2:
    case 3: {
      const down = several(isDown)
      if (down.length === 0) return undefined
      for (const host of down) world.start(host)
      return `start ${names(down)}`
    }
    case 4: {
      const length = random.int(12_000)
      const stalled = several(isUp)
      for (const host of stalled) world.pause(host, length)
      return `pause ${names(stalled)} ${length}`
    }
    case 5:
      world.cut(up, other)
      return `cut ${up.index} ${other.index}`
    case 6: {
      const mixed = random.shuffle(hosts)
      const at = 1 + random.int(hosts.length - 1)
      world.partition([mixed.slice(0, at), mixed.slice(at)])
      return `partition ${at} of ${hosts.length}`
    }
    case 7:
      world.heal()
      return 'heal'
    case 8:
      world.move(up)
      return `move ${up.index}`
    case 9:
      world.retag(up)
      return `retag ${up.index}`
    case 10: {
      if (random.int(3) > 0) return undefined
      const all = world.running()
      for (const host of all) world.crash(host)
      world.run(random.int(2_000))
      for (const host of all) world.start(host)
      return 'restart all'
    }
    case 11: {
      const gone = some(host => ['failed', 'left', 'overdue'].includes(world.view(up, host)?.status ?? ''))
      if (gone === undefined) return undefined
      const prune = random.int(2) === 0
      world.dismiss(up, gone, prune)
      return `${prune ? 'prune' : 'dismiss'} ${gone.index} at ${up.index}`
    }
    default:
      if (!many) return undefined
      if (random.int(2) === 0) {
        world.leave(up)
        return `leave ${up.index}`
      }
      world.revoke(up)
      return `revoke ${up.index}`
  }
}
