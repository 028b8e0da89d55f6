// Finds what the apps on a host need from it. The ledger does not store that, so it is read from the releases that are
// placed on the host.

import type { Digest, NodeId, Plan, Statement } from '../../protocol/index.ts'
import { isPinned } from '../../protocol/index.ts'
import { isOver } from '../ledger/rules/stages.ts'
import { appsOf } from '../ledger/state/read.ts'
import { rosterIndex } from '../ledger/state/roster.ts'
import type { App, LedgerValue } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import { type HostLabels, isPlaced } from './match.ts'

/** A range of ports that a release is certain to bind on its host. */
export interface PortClaim {
  readonly protocol: string
  /** The address that the ports are bound to. Empty means all addresses. */
  readonly host: string
  readonly first: number
  readonly last: number
}

/** What a release needs from each host that runs it. */
export interface Requirements {
  /** The release's `run.resources.memory` in bytes, or 0 if it sets no limit. */
  readonly memory: number
  /** Returns the ports that the release binds on a host with these tags. Absent if it binds none on any host. */
  readonly ports?: ((tags: ListedMember['tags']) => readonly PortClaim[]) | undefined
  /** Names the volumes that other apps may mount too. The names are unique in a group. */
  readonly volumes?: readonly string[] | undefined
  /** Whether it may keep data in a path of the host, which does not move with it. */
  readonly writesToHost?: true | undefined
  /** Whether its program must not start again after it has failed. */
  readonly runsOnce?: true | undefined
}

export const NO_REQUIREMENTS: Requirements = { memory: 0 }

export const needsAnything = ({ memory, ports, volumes }: Requirements): boolean =>
  memory > 0 || ports !== undefined || volumes !== undefined

export interface RequirementsLookup {
  /** A release whose manifest is unknown needs nothing. */
  of(image: Digest): Requirements
  plans(id: Digest): Statement<Plan> | undefined
}

export interface RequirementsView {
  readonly value: LedgerValue
  labelsOf(member: ListedMember): HostLabels
  /** If absent, placement ignores memory and ports. */
  readonly requirements?: RequirementsLookup | undefined
  /** By app, the releases that are being placed together and are not in the ledger yet. */
  readonly pending?: ReadonlyMap<string, Requirements> | undefined
}

/** Whether an app's rollout in progress will install its image on this node. */
function isComing({ plans }: RequirementsLookup, { plan: id, incoming, assignment }: App, node: NodeId): boolean {
  const plan = id === null ? undefined : plans(id)?.body
  if (incoming?.includes(node) || (plan?.placement === undefined && assignment?.includes(node))) return true
  return plan !== undefined && rosterIndex(plan, node) >= 0
}

/**
 * Returns which of an app's images the host runs or is due to run, ignoring any rollout in progress. Empty if the app
 * is no longer placed on the host.
 */
function settledImages(app: App, member: ListedMember, host: HostLabels): Digest[] {
  const { target } = app
  if (app.undeployedFrom !== null || (target === null && app.stopped) || !isPlaced(app, member.id, host)) return []
  const running = member.layers.flatMap(({ layer, digest }) => (layer === app.layer ? (digest ?? []) : []))
  if (!target?.scopes.some(({ select }) => select !== null && host.matches(select) !== false)) return running
  return target.hold === null ? [target.image] : [target.image, ...running]
}

const activeImages = ({ phase, terms }: App): Digest[] => (isOver(phase) || terms === null ? [] : [terms.image])

/**
 * Returns the requirements of the releases that an app reserves a host for. During a rollout these are the old and the
 * new release, because the rollout may be undone.
 */
export function reservedOn(
  { requirements, labelsOf, pending }: RequirementsView,
  app: App,
  member: ListedMember,
): Requirements[] {
  if (requirements === undefined) return []
  const coming = activeImages(app).filter(() => isComing(requirements, app, member.id))
  const reserved = [...settledImages(app, member, labelsOf(member)), ...coming].map(requirements.of)
  const next = app.undeployedFrom === null ? pending?.get(app.layer) : undefined
  return next !== undefined && isPlaced(app, member.id, labelsOf(member)) ? [...reserved, next] : reserved
}

/** Returns the requirements of the releases that a new replica of an app may run. */
export const neededByReplica = ({ requirements }: RequirementsView, app: App): Requirements[] =>
  [app.target?.image ?? [], activeImages(app)].flat().flatMap(image => requirements?.of(image) ?? [])

export const otherApps = ({ value, requirements }: RequirementsView, { layer }: App): App[] =>
  appsOf(value, requirements?.plans).filter(other => other.layer !== layer)

const canMove = ({ assignment, placement }: App): boolean =>
  assignment !== null && placement !== null && !isPinned(placement)

/** Whether `app` gives way to `other` on a host that cannot run both. The app with the later name moves, if it can. */
export const yieldsTo = (app: App, other: App): boolean => !canMove(other) || other.layer < app.layer
