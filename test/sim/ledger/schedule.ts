import { type Digest, MIN_RECLAIM_AFTER_MS, NO_GATES, type Plan, type Random } from '../../../protocol/index.ts'
import { EPOCH_START, POLICY_BUDGET, type Shape, STACK_APPS, versionOf } from './fleet.ts'

export interface AppSpec {
  readonly name: string
  /** The app's disruption budget in the per-app ledger format. */
  readonly k: number
  /** True for an app, which plans deploy, place and stop. False for a layer declared in every host's fleetd.yaml. */
  readonly isRelease: boolean
  /** Whether this is the system layer, whose replacement takes down all the apps on the host. */
  readonly isSystem?: boolean
  /** Whether a release is the target from the start, and runs on the first hosts. */
  readonly isDeployed?: boolean
}

export interface Churn {
  /** The app that operators leave unrepaired until all other apps have settled. */
  readonly neglected: string | undefined
  /** How long a failed member stays listed. */
  readonly listedMs: number
  /** The mean interval between membership changes. */
  readonly everyMs: number
  /** How many plans out of every four omit `select`, as fleetd 0.1 plans do. */
  readonly oldPlansInFour: number
}

export type RarePause = 'pause-after-grant' | 'pause-in-reread' | 'pause-after-offers'

/** The parameters of a run, derived from its seed. */
export interface Schedule {
  readonly voters: number
  readonly hosts: number
  /** The disruption budget shared by all layers in the legacy format. Per-app budgets and `cap` are never lower. */
  readonly k: number
  readonly apps: readonly AppSpec[]
  /** The policy's limit on the number of hosts that hold permits at once. */
  readonly cap: number | undefined
  /** The time from which all hosts support the per-app ledger format, or Infinity if they never do. */
  readonly upgradedAt: number
  readonly canary: number
  readonly maxFailed: number
  /** Share of messages that are lost while there are faults. */
  readonly loss: number
  /** Whether the run starts with the group's first-ever plan, so that there is no image to roll back to. */
  readonly firstEver: boolean
  /** When the first plan expires, in milliseconds from the start. If undefined, the plan outlasts the run. */
  readonly notAfter: number | undefined
  /** One host may be lost permanently. */
  readonly losesOne: boolean
  /** A majority of the voters may be lost permanently, and the ledger recovered. */
  readonly losesMajority: boolean
  /** Operators drain hosts while there are faults. */
  readonly drains: boolean
  /** Wall clocks jump while there are faults. */
  readonly clocksJump: boolean
  /**
   * If true, all hosts forward proposals to the same voter. If false, each host picks a random voter, so several voters
   * compete as proposers.
   */
  readonly delegates: boolean
  /** How often a host polls the ledger; 1 s by default. */
  readonly readEvery?: number
  /** While faults are injected, every drain hook fails and the daemon crashes after every permit release. */
  readonly harshReleases?: boolean
  /** A normally rare process pause to inject at every opportunity during the fault period. */
  readonly always?: RarePause | undefined
  /** The membership churn settings, or undefined for a fixed membership. */
  readonly churn?: Churn | undefined
  /** One member is compromised, and voters lose their files. */
  readonly rogue?: { readonly posesAsOld: boolean }
  /** Enables network outages during updates. With `failChecks`, health checks fail while a host is offline. */
  readonly outages?: { readonly failChecks: boolean } | undefined
  /** Gives every app a scheduled job, and adds a pre-deploy command to most plans. */
  readonly jobs?: boolean
  /** The apps are the services of a stack, whose plans mostly start together. Some have a pre-deploy command. */
  readonly stacks?: boolean
  /** Releases write data, and hosts change their group and lose disks. */
  readonly data?: boolean
  /** Voters move replicas that keep failing, and the run ends with an app that does. See failing-app.ts. */
  readonly failing?: boolean
  /** How long a host must be absent before voters reclaim its permits (the policy's `reclaimAfter`). */
  readonly reclaimAfterMs?: number | undefined
  /** Gives releases memory limits, and makes hosts too small to fit every release. */
  readonly limitsMemory?: boolean
  /** Makes the releases of different apps need the same host ports. */
  readonly sharesPorts?: boolean
  /** The plans' soaks and progress deadline, and whether those without a canary have waves. */
  readonly stages?: Pick<Plan, 'soak' | 'analysis' | 'progressDeadline'> & { readonly hasWaves: boolean }
  /** Leaves out the voters' duties, which a benchmark without faults does not need. */
  readonly hasNoDuties?: boolean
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

/**
 * Picks a run's parameters. Newly added parameters draw from a separate random stream, `apart`, so that they do not
 * change the schedules that existing seeds produce.
 */
export function drawSchedule(random: Random, wanted: number | undefined, apart: Random): Schedule {
  const voters = wanted ?? [1, 3, 3, 3, 5, 5, 7][random.int(7)]!
  const hosts = Math.max(3, voters) + random.int(2)
  // Pick the index of the host on which the new image is unhealthy. The usual value, `hosts`, means no host, and -1
  // means every host.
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

/**
 * Makes hosts join and leave during the run. Voters are then replaced automatically. Churn terminates hosts itself, so
 * the other faults that destroy hosts are turned off.
 */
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

/**
 * Adds a compromised member, and makes voters lose their files. Ensures that at least one honest host is a non-voter.
 */
export function withRogue(schedule: Schedule, wanted: number | undefined, random: Random): Schedule {
  const voters = wanted ?? [1, 3, 3, 3, 3, 3, 3, 5][random.int(8)]!
  const rogue = { posesAsOld: random.int(2) === 0 }
  const drains = random.int(4) > 0
  return { ...schedule, voters, hosts: Math.max(3, voters + 1), rogue, drains, losesOne: false, losesMajority: false }
}

/**
 * Sometimes marks one layer as the system layer. The simulated operators then never leave an app broken on purpose
 * (`neglected`), because a system update needs room in every app's disruption budget.
 */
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

/** Sometimes gives the plans waves, soaks, and a progress deadline that is short enough for rollouts to stall. */
export function withStages(schedule: Schedule, random: Random): Schedule {
  if (random.int(2) === 0) return schedule
  const stages = {
    hasWaves: random.int(4) > 0,
    soak: random.pick([0, 500, 500, 2_000])!,
    analysis: random.pick([0, 0, 1_000])!,
    progressDeadline: random.pick([1_000, NO_GATES.progressDeadline])!,
  }
  return { ...schedule, stages }
}

/** Returns the fields of a plan for `hosts` hosts that divide it into stages. */
export function stagesFor({ stages }: Schedule, hosts: number, canary: number): Pick<Shape, 'canary' | 'waves'> {
  if (stages === undefined) return { canary }
  const { hasWaves, ...times } = stages
  const waves = hasWaves && canary === 0 && hosts > 1 ? [...new Set([1, Math.ceil(hosts / 2), hosts])] : []
  return { ...times, canary, waves }
}

/** Makes the apps releases that write data, under a ledger with the per-app format. */
export const withData = (schedule: Schedule): Schedule => ({
  ...schedule,
  data: true,
  upgradedAt: EPOCH_START,
  limitsMemory: false,
  apps: schedule.apps.slice(0, RELEASES.length).map(({ k }, at) => ({ name: RELEASES[at]!, k, isRelease: true })),
  churn: { ...schedule.churn!, neglected: undefined },
})

/** Makes the apps releases, with hosts to spare, under voters that move failing replicas. */
export const withFailures = (schedule: Schedule): Schedule => ({
  ...schedule,
  failing: true,
  hosts: Math.max(schedule.hosts, 5),
  upgradedAt: EPOCH_START,
  limitsMemory: false,
  apps: RELEASES.map(name => ({ name, k: schedule.apps[0]!.k, isRelease: true })),
  churn: { ...schedule.churn!, neglected: undefined },
})

/** Makes the apps releases that compete for ports, under a ledger with the per-app format. */
export const withPorts = (schedule: Schedule): Schedule => ({
  ...schedule,
  sharesPorts: true,
  upgradedAt: EPOCH_START,
  apps: RELEASES.map(name => ({ name, k: schedule.apps[0]!.k, isRelease: true })),
  churn: { ...schedule.churn!, neglected: undefined },
})

/**
 * Makes the apps the services of a stack. Most begin with version 1 on every host, since a schedule is too short for
 * many deploys. In most schedules, version 2 of each is broken on every host.
 */
export function withStacks(schedule: Schedule, random: Random): Schedule {
  const isBroken = random.int(4) > 0
  const k = (): number => (random.int(2) === 0 ? schedule.k : POLICY_BUDGET)
  return {
    ...schedule,
    stacks: true,
    loss: Math.min(schedule.loss, 0.1),
    upgradedAt: EPOCH_START,
    limitsMemory: false,
    apps: STACK_APPS.slice(0, 2 + random.int(3)).map(name => ({
      name,
      k: k(),
      isRelease: true,
      isDeployed: random.int(4) > 0,
    })),
    churn: { ...schedule.churn!, neglected: undefined },
    isHealthy: (image, host) => !(isBroken && versionOf(image) === 2) && schedule.isHealthy(image, host),
  }
}

/** Whether hosts run jobs or pre-deploy commands. */
export const hasCommands = ({ jobs, stacks }: Schedule): boolean => jobs === true || stacks === true

/** How long peers take to detect that a host is down or unhealthy. */
export const DETECTION_MS = 300
