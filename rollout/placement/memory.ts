// Computes how many bytes of memory the apps on a host reserve.

import type { App } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import {
  neededByReplica,
  otherApps,
  type Requirements,
  type RequirementsView,
  reservedOn,
  yieldsTo,
} from './requirements.ts'

const largest = (releases: readonly Requirements[]): number => Math.max(0, ...releases.map(({ memory }) => memory))

/** The memory that an app reserves on a host. During a rollout this is the larger of its two releases' limits. */
export const claimOf = (view: RequirementsView, app: App, member: ListedMember): number =>
  largest(reservedOn(view, app, member))

/** The memory that a new replica of an app needs, in bytes. */
export const needOf = (view: RequirementsView, app: App): number => largest(neededByReplica(view, app))

/**
 * Returns a host's memory minus the reservations of `apps`. The result may be negative, and is infinite if the host
 * does not report its total memory.
 */
export const memoryLeft = (view: RequirementsView, member: ListedMember, apps: readonly App[]): number =>
  apps.reduce((left, app) => left - claimOf(view, app, member), member.memory ?? Number.POSITIVE_INFINITY)

/**
 * Returns the predicate that voters use to tell whether a host lacks memory for an app's replica. If concurrent ledger
 * writes or a rollback have overcommitted a host, the predicate evicts replicas in reverse order of app name until the
 * rest fit.
 */
export function lacksMemoryFor(view: RequirementsView, app: App): (member: ListedMember) => boolean {
  const need = needOf(view, app)
  if (need === 0) return () => false
  const others = otherApps(view, app)
  const staying = others.filter(other => yieldsTo(app, other))
  return member => {
    if (!app.assignment?.includes(member.id)) return need > memoryLeft(view, member, others)
    const claim = claimOf(view, app, member)
    return claim > 0 && claim > memoryLeft(view, member, staying)
  }
}

/**
 * Like `lacksMemoryFor`, but for a new release. A release always fits on a host where the app already reserves at least
 * `need` bytes.
 */
export function lacksMemoryToDeploy(view: RequirementsView, app: App, need: number): (member: ListedMember) => boolean {
  if (need === 0) return () => false
  const others = otherApps(view, app)
  return member => need > Math.max(claimOf(view, app, member), memoryLeft(view, member, others))
}
