import type { App } from '../../../rollout/index.ts'
import { checkHealed } from './checks/outage.ts'
import { fits, hasApps } from './checks/read.ts'
import { boot } from './hosts.ts'
import type { Host, Outage, World } from './types.ts'
import { pauseFor } from './world.ts'

// Once a run has settled, makes one app fail for a long time, while voters restart and pause. No host is
// gone for a whole failover time, so every move is one for the app's failures.

const KINDS: readonly Outage['kind'][] = ['on-one-host', 'boot-loop', 'everywhere', 'exits-everywhere']
const LASTS_MS = 45_000
const BOOT_LOOP_MS = { down: 900, up: 1_300 }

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
