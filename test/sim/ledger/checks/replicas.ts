import { isDeepStrictEqual } from 'node:util'
import type { LedgerValue } from '../../../../rollout/index.ts'
import type { Host, World } from '../types.ts'
import { hasRoom } from './memory.ts'
import { appOf, fits, hasApps, isActive } from './read.ts'

// Checks invariant P1: an app with `replicas: N` eventually runs on exactly N matching hosts, or on all matching hosts
// if there are fewer.

/** Returns a violation if the app runs on the wrong number of hosts, or on a host outside its placement. */
export function misplaced(world: World, name: string): string | undefined {
  const { watch, all } = world
  const value = watch.newest()
  const { placement, assignment } = appOf(value, name) ?? {}
  if (placement?.replicas == null) return undefined
  const isLost = ({ gone, node }: Host): boolean => gone || value.fenced.includes(node)
  const running = all.filter(
    ({ gone, layers }) => !gone && layers.some(each => each.name === name && each.current !== null),
  )
  // A pinned replica stays on its host whatever becomes of the host's tags.
  const belongs = (host: Host): boolean =>
    fits(placement, host) || (placement.failover === null && assignment!.includes(host.node))
  if (!running.every(belongs)) return `P1: ${name} runs on a host that does not match`
  // With failover off, a replica on a lost host is not replaced until an operator deploys or scales the app.
  const isHeld = ({ layers }: Host): boolean =>
    layers.some(each => each.name === name && each.current === null && each.isHeld)
  const isMissing = (host: Host): boolean => isLost(host) || isHeld(host)
  const lost = placement.failover === null ? all.filter(host => isMissing(host) && assignment!.includes(host.node)) : []
  const isUsable = (host: Host): boolean =>
    !isMissing(host) && belongs(host) && (assignment!.includes(host.node) || hasRoom(world, value, name, host))
  const wanted = Math.min(placement.replicas - lost.length, all.filter(isUsable).length)
  if (running.length <= placement.replicas && running.filter(host => !isLost(host)).length === wanted) return undefined
  return `P1: ${name} runs on ${running.length} hosts instead of ${wanted}`
}

/**
 * Checks that only a completed plan changes a placement, or moves a pinned replica.
 */
export function checkPlacements({ watch, plan }: World, before: LedgerValue, value: LedgerValue): void {
  for (const app of hasApps(value) ? value.apps : []) {
    const wanted = app.phase === 'done' ? plan(app.plan)?.body.placement : undefined
    if (wanted !== undefined && !isDeepStrictEqual(wanted, app.placement))
      watch.violations.push(`P1: ${app.layer} lacks the placement of its plan`)
    const earlier = appOf(before, app.layer)
    // An app that a failed stack deploy has added loses its placement.
    if (app.stopped && app.reason.code === 'stack-failed') continue
    if (earlier?.plan !== app.plan || (isActive(earlier) && earlier.phase !== app.phase)) continue
    if (!isDeepStrictEqual(earlier.placement, app.placement))
      watch.violations.push(`P1: the placement of ${app.layer} changed without a plan`)
    const dropped = earlier.assignment?.filter(node => !app.assignment?.includes(node)) ?? []
    if (app.placement?.failover === null && dropped.length > 0)
      watch.violations.push(`P1: a pinned replica of ${app.layer} moved`)
  }
}
