import type { Millis } from '../../../protocol/index.ts'
import {
  type App,
  appsOf,
  isPerApp,
  type LedgerValue,
  majorityOf,
  type PlacementView,
  reassignment,
} from '../../../rollout/index.ts'
import { checkMove } from './checks/memory.ts'
import { limitOf } from './memory.ts'
import { propose } from './proposals.ts'
import type { Host, World } from './types.ts'

// Simulates replica failover by a voter, as in daemon/rollout/placement/failover.ts, using the real assignment code.

const INTERVAL_MS = 500
/**
 * The delay between successive voters' attempts to move replicas. Shorter than in the daemon, to provoke races between
 * voters that have different member lists.
 */
const TURN_MS = 500

export const placementView = (
  world: World,
  { member }: Host,
  value: LedgerValue,
  watchingSince: Millis,
): PlacementView => ({
  ...{ value, watchingSince, members: member.view.directory.all(), now: member.view.now() },
  labelsOf: ({ id }) => world.hosts.get(id)!.member.view.labels,
  memory:
    world.broken === 'memory-ignored' ? undefined : { limitOf: image => limitOf(world, image), plans: world.plan },
})

function asPlanted({ broken }: World, app: App): App {
  if (broken !== 'failover-ignored' && broken !== 'pin-ignored') return app
  return { ...app, placement: app.placement && { ...app.placement, failover: broken === 'pin-ignored' ? 0 : null } }
}

export function keepReplicas(world: World, host: Host): void {
  const { directory, now } = host.member.view
  const dueSince = new Map<string, number>()
  let watchingSince = now()
  const again = (): void => world.at(host, INTERVAL_MS, check)

  function check(): void {
    const value = host.heard ?? host.first
    const isResponsible =
      isPerApp(value) && value.voters.includes(host.node) && value.apps.some(({ assignment }) => assignment !== null)
    const live = isResponsible ? value.voters.filter(voter => directory.find(voter)?.status === 'alive') : []
    if (live.length >= majorityOf(value.voters.length))
      return move(value, appsOf(value), TURN_MS * live.indexOf(host.node))
    watchingSince = now()
    again()
  }

  function move(value: LedgerValue, [app, ...others]: readonly App[], delayMs: number): void {
    if (app === undefined) return again()
    const { layer, placement, assignment: from } = app
    const to = from && reassignment(placementView(world, host, value, watchingSince), asPlanted(world, app))
    if (!to) dueSince.delete(layer)
    else if (!dueSince.has(layer)) dueSince.set(layer, world.now)
    if (!from || !to || world.now - dueSince.get(layer)! < delayMs) return move(value, others, delayMs)
    dueSince.delete(layer)
    checkMove(world, value, app, to)
    propose(world, host, { type: 'assign', app: layer, placement, from, to }, outcome =>
      move(outcome.type === 'committed' ? outcome.value : value, others, delayMs),
    )
  }

  again()
}
