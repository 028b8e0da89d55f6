import type { NodeId } from '../../../protocol/index.ts'
import type { App, LedgerValue } from '../../../rollout/index.ts'
import { appOf, fits, hasApps } from './checks/read.ts'
import { boot } from './hosts.ts'
import type { Host, World } from './types.ts'
import { pauseFor } from './world.ts'

// Once a run has settled, makes one app fail for a long time, and checks invariant P2 on the assignments alone: a
// replica leaves a host on which only it fails, and nothing moves in circles. Meanwhile voters restart and pause, but
// no host is gone for a whole failover time, so every move is one for the app's failures.

const KINDS = ['on-one-host', 'boot-loop', 'everywhere', 'exits-everywhere'] as const
const LASTS_MS = 45_000
const BOOT_LOOP_MS = { down: 900, up: 1_300 }
const EXIT_LOOP_MS = { down: 600, period: 2_200 }
/** How many hosts an app may try when the fault is not its host's. */
const MAX_TRIES = 2

export interface Outage {
  readonly app: App
  readonly kind: (typeof KINDS)[number]
  readonly host: Host
  readonly until: number
  /** The hosts that have had a replica since the outage began. */
  readonly visited: Set<NodeId>
}

/** Returns false if the run has had its outage, or has no app that could move. */
export function beginOutage(world: World): boolean {
  const { random, schedule, watch, agenda } = world
  const value = watch.newest()
  if (!schedule.failing || world.outage !== undefined || !hasApps(value)) return false
  const app = random.pick(value.apps.filter(each => isPlacedInFull(world, each)))
  if (app === undefined) return false
  const [kind, host] = [random.pick(KINDS)!, world.hosts.get(random.pick(app.assignment!)!)!]
  const outage = { app, kind, host, until: world.now + LASTS_MS, visited: new Set(app.assignment) }
  world.outage = outage
  world.calmSince = outage.until
  world.tally[`outage-${kind}`] += 1
  if (kind === 'boot-loop') loopBoots(world, outage)
  disturbVoters(world, outage)
  agenda.add(outage.until - 1, () => checkHealed(world, outage))
  return true
}

const isPlacedInFull = ({ hosts, all, schedule }: World, { placement, assignment, target }: App): boolean =>
  target?.hold === null &&
  all.every((_, at) => schedule.isHealthy(target.image, at)) &&
  placement?.failover != null &&
  assignment?.length === placement.replicas &&
  assignment.every(node => !hosts.get(node)!.gone && fits(placement, hosts.get(node)!))

export function failsInOutage({ outage, now, all }: World, host: Host, app: string): boolean {
  if (outage?.app.layer !== app || now >= outage.until) return false
  if (outage.kind === 'exits-everywhere')
    return (now + 700 * all.indexOf(host)) % EXIT_LOOP_MS.period < EXIT_LOOP_MS.down
  return outage.kind === 'everywhere' || (outage.kind === 'on-one-host' && host === outage.host)
}

function restart(world: World, host: Host, downMs: number): void {
  if (!host.alive) return
  host.alive = false
  host.member.since = world.now
  world.agenda.add(world.now + downMs, () => boot(world, host))
}

function loopBoots(world: World, outage: Outage): void {
  if (world.now + BOOT_LOOP_MS.down >= outage.until) return
  restart(world, outage.host, BOOT_LOOP_MS.down)
  world.agenda.add(world.now + BOOT_LOOP_MS.down + BOOT_LOOP_MS.up, () => loopBoots(world, outage))
}

/** A voter that restarts forgets what it has seen, and one that pauses leaves its turn to the next. */
function disturbVoters(world: World, outage: Outage): void {
  const { random } = world
  const at = world.now + random.int(6_000)
  if (at > outage.until - LASTS_MS / 3) return
  world.agenda.add(at, () => {
    const voter = world.hosts.get(random.pick(world.watch.newest().voters)!)!
    if (random.int(2) === 0) restart(world, voter, 100)
    else pauseFor(world, voter, random.int(4_000), 'pause')
    disturbVoters(world, outage)
  })
}

const isOfHost = ({ kind }: Outage): boolean => kind === 'on-one-host' || kind === 'boot-loop'

export function checkMoves(world: World, before: LedgerValue, value: LedgerValue): void {
  const { outage, watch, tally, schedule } = world
  if (outage === undefined || world.now >= outage.until) return
  const { app, visited } = outage
  const [from, to] = [before, value].map(each => appOf(each, app.layer)!.assignment!) as [NodeId[], NodeId[]]
  for (const node of to.filter(each => !from.includes(each))) {
    tally[isOfHost(outage) ? 'moved-from-failing' : 'tried-in-vain'] += 1
    if (visited.has(node)) watch.violations.push(`P2: ${app.layer} moves in circles`)
    if (schedule.data) watch.violations.push(`D1: ${app.layer} has data, and is moved because it fails`)
    visited.add(node)
  }
  const tries = isOfHost(outage) ? 1 : app.assignment!.length === 1 ? MAX_TRIES : 0
  if (outage.kind !== 'exits-everywhere' && visited.size > app.assignment!.length + tries)
    watch.violations.push(`P2: ${app.layer} tries too many hosts`)
}

function checkHealed({ watch, all, schedule }: World, outage: Outage): void {
  const value = watch.newest()
  const { placement, assignment, layer } = appOf(value, outage.app.layer)!
  const isFree = (host: Host): boolean =>
    !host.gone && !value.fenced.includes(host.node) && !assignment!.includes(host.node) && fits(placement!, host)
  // Without the host, fewer than three voters are no majority.
  const mayDecide = outage.kind !== 'boot-loop' || value.voters.length >= 3 || !value.voters.includes(outage.host.node)
  if (isOfHost(outage) && !schedule.data && mayDecide && assignment!.includes(outage.host.node) && all.some(isFree))
    watch.violations.push(`P2: ${layer} stays on a host where it fails`)
}

export function outageUnsettled({ outage, now, watch }: World): string | undefined {
  if (outage !== undefined && now < outage.until) return 'the outage is not over'
  const value = watch.newest()
  const remembers = ({ failedOn = [], assignment, placement }: App): boolean =>
    failedOn.length > 0 && assignment !== null && placement!.failover !== null
  return hasApps(value) && value.apps.some(remembers) ? 'P2: the ledger never forgets a failure' : undefined
}
