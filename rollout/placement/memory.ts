// Computes how many bytes of memory the apps on a host reserve. The ledger does not store memory limits, so they are
// read from the releases that are placed on the host.

import type { Digest, NodeId, Plan, Statement } from '../../protocol/index.ts'
import { isOver } from '../ledger/rules/stages.ts'
import { appsOf } from '../ledger/state/read.ts'
import { rosterIndex } from '../ledger/state/roster.ts'
import type { App, LedgerValue } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import { type HostLabels, isPlaced } from './match.ts'

export interface MemoryLookup {
  /** Returns a release's `run.resources.memory`, or 0 if the release sets no limit or its manifest is unknown. */
  limitOf(image: Digest): number
  plans(id: Digest): Statement<Plan> | undefined
}

export interface MemoryView {
  readonly value: LedgerValue
  labelsOf(member: ListedMember): HostLabels
  /** The source of memory limits. If absent, placement ignores memory. */
  readonly memory?: MemoryLookup | undefined
}

/** Whether an app's rollout in progress will install its image on this node. */
function isComing({ plans }: MemoryLookup, { plan: id, incoming, assignment }: App, node: NodeId): boolean {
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
 * The memory that an app reserves on a host. During a rollout this is the larger of the old and new releases' limits,
 * because the rollout may be undone.
 */
export function claimOf({ memory, labelsOf }: MemoryView, app: App, member: ListedMember): number {
  if (memory === undefined) return 0
  const coming = activeImages(app).filter(() => isComing(memory, app, member.id))
  return Math.max(0, ...[...settledImages(app, member, labelsOf(member)), ...coming].map(memory.limitOf))
}

/** The memory that a new replica of an app needs, in bytes. */
export const needOf = ({ memory }: MemoryView, app: App): number =>
  Math.max(0, ...[app.target?.image ?? [], activeImages(app)].flat().map(image => memory?.limitOf(image) ?? 0))

export const otherApps = ({ value, memory }: MemoryView, { layer }: App): App[] =>
  appsOf(value, memory?.plans).filter(other => other.layer !== layer)

/**
 * Returns a host's memory minus the reservations of `apps`. The result may be negative, and is infinite if the host
 * does not report its total memory.
 */
export const memoryLeft = (view: MemoryView, member: ListedMember, apps: readonly App[]): number =>
  apps.reduce((left, app) => left - claimOf(view, app, member), member.memory ?? Number.POSITIVE_INFINITY)

const canMove = ({ assignment, placement }: App): boolean => assignment !== null && placement?.failover != null

/**
 * Returns the predicate that voters use to tell whether a host lacks memory for an app's replica. If concurrent ledger
 * writes or a rollback have overcommitted a host, the predicate evicts replicas in reverse order of app name until the
 * rest fit.
 */
export function lacksMemoryFor(view: MemoryView, app: App): (member: ListedMember) => boolean {
  const need = needOf(view, app)
  if (need === 0) return () => false
  const others = otherApps(view, app)
  const staying = others.filter(other => !canMove(other) || other.layer < app.layer)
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
export function lacksMemoryToDeploy(view: MemoryView, app: App, need: number): (member: ListedMember) => boolean {
  if (need === 0) return () => false
  const others = otherApps(view, app)
  return member => need > Math.max(claimOf(view, app, member), memoryLeft(view, member, others))
}
