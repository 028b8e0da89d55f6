import { type Digest, MIN_RECLAIM_AFTER_MS, type Random } from '../../../protocol/index.ts'
import { EPOCH_START, POLICY_BUDGET, versionOf } from './fleet.ts'

export interface AppSpec {
  readonly name: string
  /** Its budget once the ledger has one per app. */
  readonly k: number
  /** It begins on no host, and can be placed and stopped. Otherwise it is a layer in every host's configuration. */
  readonly isRelease: boolean
  /** Replacing it takes down the host's other apps too. */
  readonly isSystem?: boolean
}

export interface Churn {
  /** The app that operators attend to last. */
  readonly neglected: string | undefined
  /** How long a failed member stays listed. */
  readonly listedMs: number
  /** The mean time between two changes of the members. */
  readonly everyMs: number
  /** The plans have no `select`, as those of fleetd 0.1: never, sometimes or always. */
  readonly oldPlansInFour: number
}

export type RarePause = 'pause-after-grant' | 'pause-in-reread' | 'pause-after-offers'

/** The parameters of a run, derived from its seed. */
export interface Schedule {
  readonly voters: number
  readonly hosts: number
  /** The budget that all layers share in the old format. No app's own budget is lower, and neither is the cap. */
  readonly k: number
  readonly apps: readonly AppSpec[]
  /** How many hosts the policy allows to hold permits. */
  readonly cap: number | undefined
  /** When all hosts support the per-app format. May be infinite. */
  readonly upgradedAt: number
  readonly canary: number
  readonly maxFailed: number
  /** Share of messages that are lost while there are faults. */
  readonly loss: number
  /** The group has had no plan before: there is no image to go back to. */
  readonly firstEver: boolean
  /** When the first plan expires, in milliseconds from the beginning; undefined: not before the end. */
  readonly notAfter: number | undefined
  /** One host may be lost permanently. */
  readonly losesOne: boolean
  /** A majority of the voters may be lost permanently, and the ledger recovered. */
  readonly losesMajority: boolean
  /** Operators drain hosts while there are faults. */
  readonly drains: boolean
  /** Wall clocks jump while there are faults. */
  readonly clocksJump: boolean
  /** Hosts forward their proposals to one voter. Otherwise to any, and the voters compete. */
  readonly delegates: boolean
  /** How often a host polls the ledger; 1 s by default. */
  readonly readEvery?: number
  /** While there are faults, every drain hook fails and every release is followed by a crash. */
  readonly harshReleases?: boolean
  /** While there are faults, this pause happens at every chance. */
  readonly always?: RarePause | undefined
  /** Undefined: the members never change. */
  readonly churn?: Churn | undefined
  /** One member is compromised, and voters lose their files. */
  readonly rogue?: { readonly posesAsOld: boolean }
  /** Hosts lose their network during their turn, and their checks may need it. */
  readonly outages?: { readonly failChecks: boolean } | undefined
  /** Every app has a job, and most plans a pre-deploy command. */
  readonly jobs?: boolean
  /** The policy's `reclaimAfter`. */
  readonly reclaimAfterMs?: number | undefined
  /** Releases declare memory, and hosts have so little that not all of them fit. */
  readonly limitsMemory?: boolean
  /** Whether a host is healthy with an image. */
  isHealthy(image: Digest, host: number): boolean
}

const RELEASES = ['api', 'db']
const APPS_WITH_CHURN = [['app'], ['app', 'base'], ['api'], ['app', 'api'], ['api', 'db'], ['api', 'db', 'app']]

const drawApps = (random: Random, k: number, names: readonly string[]): AppSpec[] =>
  names.map((name, index) => ({
    name,
    k: index > 0 && random.int(3) > 0 ? POLICY_BUDGET : k,
    isRelease: RELEASES.includes(name),
  }))

/** `apart` is a second stream, so that a new draw does not change the schedule of a known seed. */
export function drawSchedule(random: Random, wanted: number | undefined, apart: Random): Schedule {
  const voters = wanted ?? [1, 3, 3, 3, 5, 5, 7][random.int(7)]!
  const hosts = Math.max(3, voters) + random.int(2)
  // Mostly the new image is good; otherwise it is bad everywhere, or on one host.
  const bad = [hosts, hosts, hosts, hosts, -1, random.int(hosts)][random.int(6)]!
  const k = 1 + random.int(2)
  return {
    voters,
    hosts,
    k,
    canary: random.int(3) === 0 ? 1 : 0,
    maxFailed: 1 + random.int(2),
    loss: [0, 0.02, 0.1, 0.3][random.int(4)]!,
    firstEver: random.int(6) === 0,
    notAfter: random.int(8) === 0 ? 2_000 + 1_000 * random.int(12) : undefined,
    losesOne: voters >= 3 && random.int(6) === 0,
    losesMajority: voters <= 5 && apart.int(5) === 0,
    drains: apart.int(4) === 2,
    delegates: apart.int(2) === 0,
    apps: drawApps(apart, k, apart.int(3) === 0 ? ['app', 'base'] : ['app']),
    cap: apart.pick([undefined, undefined, undefined, k, POLICY_BUDGET]),
    upgradedAt: EPOCH_START + apart.pick([0, 0, 0, 0, 0, 500, 1 + apart.int(8_000), Number.POSITIVE_INFINITY])!,
    clocksJump: random.int(3) === 0,
    isHealthy: (image, host) => versionOf(image) !== 2 || (bad !== -1 && bad !== host),
  }
}

/** Adds churn. The voters follow the members then, and terminations replace the other ways of losing a host. */
export function withChurn(schedule: Schedule, random: Random): Schedule {
  const hosts = Math.max(schedule.voters, 2 + random.int(3))
  const names = random.pick(APPS_WITH_CHURN)!
  const k = names.length > 1 && random.int(2) === 0 ? 1 : schedule.k
  const apps = drawApps(random, k, names)
  const drains = schedule.drains || random.int(4) === 0
  const churn: Churn = {
    neglected: names.length > 1 && schedule.cap === undefined ? random.pick(names) : undefined,
    listedMs: 1_000 + random.int(6_000),
    everyMs: 600 + random.int(2_000),
    oldPlansInFour: [0, 0, 1, 4][random.int(4)]!,
  }
  return { ...schedule, hosts, k, apps, drains, churn, losesOne: false, losesMajority: false, notAfter: undefined }
}

/** Adds a compromised member and voters that lose their files. At least one other host is a non-voter. */
export function withRogue(schedule: Schedule, wanted: number | undefined, random: Random): Schedule {
  const voters = wanted ?? [1, 3, 3, 3, 3, 3, 3, 5][random.int(8)]!
  const rogue = { posesAsOld: random.int(2) === 0 }
  const drains = random.int(4) > 0
  return { ...schedule, voters, hosts: Math.max(3, voters + 1), rogue, drains, losesOne: false, losesMajority: false }
}

/** Sometimes makes one of several layers the system. It shares every app's budget, so none may be neglected. */
export function withSystem(schedule: Schedule, random: Random): Schedule {
  const { apps, churn } = schedule
  const at = apps.findLastIndex(({ isRelease }) => !isRelease)
  if (apps.length < 2 || at < 0 || random.int(3) > 0) return schedule
  return {
    ...schedule,
    apps: apps.with(at, { ...apps[at]!, isSystem: true }),
    churn: churn && { ...churn, neglected: undefined },
  }
}

/** Sometimes adds long outages, and a policy that reclaims permits. */
export const withAbsences = (schedule: Schedule, random: Random): Schedule => ({
  ...schedule,
  outages: random.int(4) === 0 ? { failChecks: random.int(2) === 0 } : undefined,
  reclaimAfterMs: random.int(3) === 0 ? MIN_RECLAIM_AFTER_MS : undefined,
})

/** Sometimes makes two releases compete for memory. */
export const withMemory = (schedule: Schedule, random: Random): Schedule => ({
  ...schedule,
  limitsMemory: schedule.apps.filter(({ isRelease }) => isRelease).length > 1 && random.int(2) === 0,
})

/** How long the others take to learn that a host is down or fails its checks. */
export const DETECTION_MS = 300
