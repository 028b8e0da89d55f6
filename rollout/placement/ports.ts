// Finds the hosts on which another app has a port that an app needs.

import type { App } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import {
  neededByReplica,
  otherApps,
  type PortClaim,
  type Requirements,
  type RequirementsView,
  reservedOn,
  yieldsTo,
} from './requirements.ts'

export interface PortConflict {
  /** The other app that needs the port. */
  readonly app: string
  readonly port: number
  readonly protocol: string
}

export type ConflictLookup = (member: ListedMember) => PortConflict | undefined

const WILDCARDS = ['', '0.0.0.0', '::']

const hostOf = (host: string): string => (host === 'localhost' ? '127.0.0.1' : host)

export const addressesOverlap = (a: string, b: string): boolean =>
  WILDCARDS.includes(a) || WILDCARDS.includes(b) || hostOf(a) === hostOf(b)

/** Returns a port that is in both lists, if there is one. */
export function commonPort(
  some: readonly PortClaim[],
  others: readonly PortClaim[],
): Omit<PortConflict, 'app'> | undefined {
  for (const { protocol, host, first, last } of some)
    for (const other of others)
      if (
        protocol === other.protocol &&
        first <= other.last &&
        other.first <= last &&
        addressesOverlap(host, other.host)
      )
        return { port: Math.max(first, other.first), protocol }
  return undefined
}

const portsOf = (releases: readonly Requirements[], { tags }: ListedMember): PortClaim[] =>
  releases.flatMap(({ ports }) => ports?.(tags) ?? [])

const reservedPorts = (view: RequirementsView, app: App, member: ListedMember): PortClaim[] =>
  portsOf(reservedOn(view, app, member), member)

/** Whether the app runs on the host and is not known to fail. Its health is unknown for a moment after a restart. */
const maybeServes = ({ layer }: App, { layers }: ListedMember): boolean =>
  layers.some(each => each.layer === layer && each.digest !== null && each.health !== 'failing')

function firstConflict(
  ports: readonly PortClaim[],
  others: readonly App[],
  portsOfOther: (other: App) => readonly PortClaim[],
): PortConflict | undefined {
  for (const other of ports.length === 0 ? [] : others) {
    const common = commonPort(ports, portsOfOther(other))
    if (common !== undefined) return { app: other.layer, ...common }
  }
  return undefined
}

/**
 * Returns the conflict that keeps an app from serving on a host that it is placed on. Of two apps that need one port,
 * the one that serves has no conflict. If neither serves, only the one that yields has it.
 */
export function blockingConflict(view: RequirementsView, app: App, member: ListedMember): PortConflict | undefined {
  if (maybeServes(app, member)) return undefined
  const ports = reservedPorts(view, app, member)
  if (ports.length === 0) return undefined
  const staying = otherApps(view, app).filter(other => maybeServes(other, member) || yieldsTo(app, other))
  return firstConflict(ports, staying, other => reservedPorts(view, other, member))
}

/** Returns the lookup that voters use to keep an app's replicas off a host, or to move one away from it. */
export function portConflictFor(view: RequirementsView, app: App): ConflictLookup {
  const needed = neededByReplica(view, app).filter(({ ports }) => ports !== undefined)
  if (needed.length === 0) return () => undefined
  const others = otherApps(view, app)
  return member =>
    app.assignment?.includes(member.id)
      ? blockingConflict(view, app, member)
      : firstConflict(portsOf(needed, member), others, other => reservedPorts(view, other, member))
}

/**
 * Like `portConflictFor`, but for a new release. The app keeps a port that it already has on a host, unless it is
 * blocked there. Otherwise an app that fails for lack of the port would stop all deploys of the app that serves.
 */
export function portConflictToDeploy(view: RequirementsView, app: App, release: Requirements): ConflictLookup {
  if (release.ports === undefined) return () => undefined
  const others = otherApps(view, app)
  return member => {
    const kept = blockingConflict(view, app, member) === undefined ? reservedPorts(view, app, member) : []
    return firstConflict(portsOf([release], member), others, other =>
      reservedPorts(view, other, member).filter(claim => commonPort([claim], kept) === undefined),
    )
  }
}
