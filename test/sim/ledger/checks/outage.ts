// Checks invariant P2 on the assignments alone: a replica leaves a host on which only it fails, and nothing moves in
// circles.
import type { NodeId } from '../../../../protocol/index.ts'
import type { App, LedgerValue } from '../../../../rollout/index.ts'
import type { Host, Outage, World } from '../types.ts'
import { appOf, fits, hasApps } from './read.ts'

/** How many hosts an app may try when the fault is not its host's. */
const MAX_TRIES = 2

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

export function checkHealed({ watch, all, schedule }: World, outage: Outage): void {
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
