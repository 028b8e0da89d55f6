// Simulates a group with the real voters, proposers, reducer, duties and replacement machines on a virtual clock. It
// adds network, process, disk and clock faults, churn, operator commands and an attacker. Each seed determines one run,
// called a schedule.

import { seededRandom } from '../../../protocol/index.ts'
import { isBehind, rolloutsIn } from '../../../rollout/index.ts'
import { lateViolation } from './checks/independence.ts'
import { isActive, rolloutsOf } from './checks/read.ts'
import { startChurn } from './churn.ts'
import { beginOutage } from './failing-app.ts'
import { EPOCH_START } from './fleet.ts'
import { hear } from './hosts.ts'
import { intrude } from './intruder.ts'
import { allowForPreDeploys } from './jobs.ts'
import { loseFiles } from './lost-files.ts'
import { orders, submit, tendToEnd, writeOffs } from './operator.ts'
import type { Broken } from './planted-faults.ts'
import { loseMajority } from './recovery.ts'
import { attack } from './rogue.ts'
import {
  drawSchedule,
  hasCommands,
  type RarePause,
  withAbsences,
  withChurn,
  withData,
  withFailures,
  withMemory,
  withPorts,
  withRogue,
  withStacks,
  withStages,
  withSystem,
} from './schedule.ts'
import type { Tally } from './tally.ts'
import { tallyCommitted } from './tally-committed.ts'
import type { Host, World } from './types.ts'
import { bootAll, clearUp, fault } from './weather.ts'
import { createWorld } from './world.ts'

export { type Broken, PLANTED } from './planted-faults.ts'
export { addTally, describeTally, newTally, type Tally } from './tally.ts'

export interface Outcome {
  readonly violations: readonly string[]
  /** The duration of the run in virtual milliseconds. */
  readonly took: number
  readonly events: number
  readonly grants: number
  readonly finished: boolean
  /** How often each kind of fault, order and intrusion took place. */
  readonly tally: Readonly<Tally>
}

export interface Options {
  readonly voters?: number
  /** Whether hosts join and leave during the run. By default, this is on for three seeds in four. */
  readonly churn?: boolean
  /** Runs a short schedule without churn, in which one member is compromised and voters lose their files. */
  readonly rogue?: boolean
  /** Adds scheduled jobs and pre-deploy commands. The ledger then uses the per-app format from its first plan. */
  readonly jobs?: boolean
  /** Makes the apps write data, and has hosts change their group and lose disks. Implies churn. */
  readonly data?: boolean
  /** Makes two apps compete for host ports. Implies churn. */
  readonly ports?: boolean
  /** Moves replicas that keep failing, and ends with an app that does. Implies churn. */
  readonly failing?: boolean
  /** Deploys the apps as a stack, with pre-deploy commands. Implies churn. */
  readonly stacks?: boolean
  readonly broken?: Broken
  /** `harshReleases` and `always` each force a race condition that a short run would rarely hit. See `Schedule`. */
  readonly harshReleases?: boolean
  readonly always?: RarePause | undefined
  /** Keeps running until a violation with this prefix occurs, instead of stopping at the first violation. */
  readonly seek?: string
}

const FAULTS_FOR = 12_000
/**
 * The duration of a run with a compromised member. Such a run ends while faults are still being injected. It checks
 * safety but not liveness, because a compromised member can always stall a rollout.
 */
const ROGUE_FOR = 7_000
/** The time limit for the group to settle after the last fault, in milliseconds. */
const PATIENCE = 240_000
/** How often a run with churn checks whether it has finished. Checking after every event would be too slow. */
const END_CHECK_MS = 200
/** Report a busy loop after this many events at the same virtual time. Normal runs reach only a few dozen. */
const BUSY = 10_000

export function runSchedule(
  seed: number,
  {
    voters,
    broken,
    always,
    seek = '',
    harshReleases = false,
    rogue = false,
    jobs = false,
    data = false,
    ports = false,
    stacks = false,
    failing = false,
    churn = data || ports || failing || stacks || (!rogue && seed % 4 !== 0),
  }: Options = {},
): Outcome {
  const random = seededRandom(seed)
  const apart = seededRandom(-seed)
  const fixed = {
    ...drawSchedule(random, voters, apart),
    harshReleases,
    always,
    ...(jobs && { jobs, upgradedAt: EPOCH_START }),
  }
  const drawn = withSystem(rogue ? withRogue(fixed, voters, apart) : churn ? withChurn(fixed, apart) : fixed, apart)
  const schedule = churn ? withMemory(withAbsences(drawn, apart), seededRandom(seed + 2 ** 30)) : drawn
  const staged = withStages(schedule, seededRandom(seed + 2 ** 29))
  const varied = data ? withData(staged) : ports ? withPorts(staged) : staged
  const chosen = failing ? withFailures(varied) : varied
  const world = createWorld(stacks ? withStacks(chosen, seededRandom(seed + 2 ** 28)) : chosen, random, broken)
  const { agenda, all, watch } = world
  world.learn = value => {
    const before = watch.newest()
    watch.committed(value, world.now)
    world.steering.committed(value)
    const isNews = watch.newest() !== before
    if (isNews) tallyCommitted(world, before, value)
    if (isNews) world.checks.committed(before, value)
    if ((churn || rogue) && !isNews) return
    for (const host of all)
      if (churn || random.int(2) === 0) world.at(host, world.latency(), () => hear(world, host, value))
  }

  bootAll(world)
  if (churn) startChurn(world, EPOCH_START + FAULTS_FOR)
  else submitPlans(world)
  orders(world)
  writeOffs(world)
  if (jobs || stacks) allowForPreDeploys(world)
  if (rogue) attack(world)
  if (rogue) loseFiles(world)
  for (let bad = random.int(4) - 1; bad > 0; bad--) agenda.add(world.now + random.int(14_000), () => intrude(world))
  agenda.add(world.now + 100 + random.int(500), () => fault(world))
  if (world.schedule.losesMajority) {
    agenda.add(world.now + random.int(8_000), () => loseMajority(world))
    // A recovery aborts the rollout, so start another.
    agenda.add(EPOCH_START + FAULTS_FOR, () => submit(world, 'other', EPOCH_START + 3 * FAULTS_FOR))
  }
  agenda.add(EPOCH_START + FAULTS_FOR, () => {
    clearUp(world)
    tendToEnd(world)
  })

  const isFound = (): boolean =>
    watch.violations.length > 0 && watch.violations.some(violation => violation.startsWith(seek))
  let events = 0
  let inOneMoment = 0
  let endCheckAt = 0
  while (!isFound() && world.now < EPOCH_START + (rogue ? ROGUE_FOR : FAULTS_FOR + PATIENCE)) {
    if (world.now >= endCheckAt) {
      if (hasEnded(world) && !beginOutage(world)) break
      if (churn) endCheckAt = world.now + END_CHECK_MS
    }
    const event = agenda.next()
    if (event === undefined) break
    inOneMoment = event.at > world.now ? 0 : inOneMoment + 1
    world.now = Math.max(world.now, event.at)
    events += 1
    event.run()
    world.checks.disruption.look()
    watch.look(world)
    if (inOneMoment === BUSY) watch.violations.push(`I5: ${BUSY} events in one moment: a machine is in a busy loop`)
  }
  const finished = hasEnded(world)
  if (finished && churn) world.tally['stayed-with-reason'] += world.checks.targets.countOffTarget()
  else if (finished) watch.atEnd(world)
  else if (watch.violations.length === 0 && !rogue) watch.violations.push(lateViolation(world, whyNotEnded(world)))
  return {
    violations: watch.violations,
    took: world.now - EPOCH_START,
    events,
    grants: watch.grants,
    finished,
    tally: world.tally,
  }
}

function whyNotEnded({ schedule, checks, watch }: World): string {
  const phases = rolloutsOf(watch.newest()).map(({ phase }) => phase)
  return (
    checks.jobs.unsettled() ??
    (schedule.churn && checks.unsettled()) ??
    `I5: it has not ended ${PATIENCE / 1000} s after the last fault: ${phases}, permits ${watch.newest().permits.length}`
  )
}

function submitPlans(world: World): void {
  const { agenda, random } = world
  submit(world, 'second', Number.POSITIVE_INFINITY)
  if (world.schedule.apps.length > 1)
    agenda.add(world.now + random.int(2_000), () => submit(world, 'second', EPOCH_START + FAULTS_FOR))
  // Submit more plans at random times. Each can start only after its app's previous rollout has ended.
  for (let more = random.int(3); more > 0; more--)
    agenda.add(world.now + random.int(16_000), () =>
      submit(world, random.int(2) === 0 ? 'second' : 'other', EPOCH_START + 3 * FAULTS_FOR),
    )
}

/** Whether churn has settled: no host is still leaving or returning, and no app is waiting for an operator. */
function isAtRest({ neglected, all, now }: World): boolean {
  const isSettled = (host: Host): boolean =>
    host.gone || (host.alive && Math.max(host.pausedUntil, host.offlineUntil) <= now && host.member.state === 'member')
  return neglected === undefined && all.every(isSettled)
}

/** Whether the run is finished: no rollout is active, and every remaining host is running and up to date. */
function hasEnded(world: World): boolean {
  const { faulty, watch, all, now, schedule, plan } = world
  const value = watch.newest()
  if (faulty || value.permits.length > 0 || rolloutsOf(value).some(isActive)) return false
  if (hasCommands(schedule) && world.checks.jobs.unsettled() !== undefined) return false
  if (schedule.churn !== undefined) return isAtRest(world) && world.checks.unsettled() === undefined
  if (!all.every(host => host.gone || (host.alive && host.pausedUntil <= now))) return false
  for (const app of rolloutsIn(value, plan)) {
    const { body } = plan(app.plan)!
    const mayGo = app.phase === 'rolled-back' || now <= body.notAfter
    if (mayGo && all.some((host, at) => !host.gone && isBehind(app, body, at))) return false
  }
  return value.generation > 0 || (schedule.notAfter !== undefined && now > EPOCH_START + schedule.notAfter)
}
