// How much of a host's memory its apps have declared, in bytes. It follows from the ledger, which stores no sizes.
import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Digest, NodeId, Plan, Statement } from '../../../protocol/index.ts'
import {
  type App,
  appsOf,
  type HostLabels,
  isOver,
  isPlaced,
  type LedgerValue,
  rosterIndex,
} from '../../../rollout/index.ts'

export interface MemoryLookup {
  /** `run.resources.memory` of a release. 0 if it has none, or if its manifest is not known. */
  limitOf(image: Digest): number
  plans(id: Digest): Statement<Plan> | undefined
}

export interface MemoryView {
  readonly value: LedgerValue
  labelsOf(member: MemberSnapshot): HostLabels
  /** Without it, memory is not considered. */
  readonly memory?: MemoryLookup | undefined
}

/** Whether an app's rollout in progress brings its image to a host. */
function isComing({ plans }: MemoryLookup, { plan: id, incoming, assignment }: App, node: NodeId): boolean {
  const plan = id === null ? undefined : plans(id)?.body
  if (incoming?.includes(node) || (plan?.placement === undefined && assignment?.includes(node))) return true
  return plan !== undefined && rosterIndex(plan, node) >= 0
}

/** The images that a host runs of an app between its rollouts. One that is no longer placed there is about to stop. */
function settledImages(app: App, member: MemberSnapshot, host: HostLabels): Digest[] {
  const { target } = app
  if (app.undeployedFrom !== null || (target === null && app.stopped) || !isPlaced(app, member.id, host)) return []
  const running = member.layers.flatMap(({ layer, digest }) => (layer === app.layer ? (digest ?? []) : []))
  if (!target?.scopes.some(({ select }) => select !== null && host.matches(select) !== false)) return running
  return target.hold === null ? [target.image] : [target.image, ...running]
}

const activeImages = ({ phase, terms }: App): Digest[] => (isOver(phase) || terms === null ? [] : [terms.image])

/** What an app has of a host. During a rollout that is the larger of two releases, since it may go back. */
export function claimOf({ memory, labelsOf }: MemoryView, app: App, member: MemberSnapshot): number {
  if (memory === undefined) return 0
  const coming = activeImages(app).filter(() => isComing(memory, app, member.id))
  return Math.max(0, ...[...settledImages(app, member, labelsOf(member)), ...coming].map(memory.limitOf))
}

/** What a new replica of an app needs. */
export const needOf = ({ memory }: MemoryView, app: App): number =>
  Math.max(0, ...[app.target?.image ?? [], activeImages(app)].flat().map(image => memory?.limitOf(image) ?? 0))

export const otherApps = ({ value, memory }: MemoryView, { layer }: App): App[] =>
  appsOf(value, memory?.plans).filter(other => other.layer !== layer)

/** What `apps` leave of a host's memory. It may be negative. A host whose fleetd reports none has no limit. */
export const memoryLeft = (view: MemoryView, member: MemberSnapshot, apps: readonly App[]): number =>
  apps.reduce((left, app) => left - claimOf(view, app, member), member.memory ?? Number.POSITIVE_INFINITY)

const canMove = ({ assignment, placement }: App): boolean => assignment !== null && placement?.failover != null

/**
 * For the voters: whether a host lacks the memory for an app's replica. Two writes at once, or a rollback, can
 * overcommit a host. Its replicas then give way in the reverse order of their names, so that not all of them move.
 */
export function lacksMemoryFor(view: MemoryView, app: App): (member: MemberSnapshot) => boolean {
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

/** The same for a release that is being deployed. One that needs no more than the app has on a host always fits. */
export function lacksMemoryToDeploy(view: MemoryView, app: App, need: number): (member: MemberSnapshot) => boolean {
  if (need === 0) return () => false
  const others = otherApps(view, app)
  return member => need > Math.max(claimOf(view, app, member), memoryLeft(view, member, others))
}
