// Decides when a replica that keeps failing gets another host. Each such step adds a host to the app's `failedOn` in the
// ledger, and no step chooses a host from that list. So nothing moves in circles (P2), whichever voter acts.
import { isPinned, type NodeId } from '../../protocol/index.ts'
import { isStopped } from '../ledger/apps/history.ts'
import { isOver } from '../ledger/rules/stages.ts'
import { MAX_FAILED_ON } from '../ledger/state/state.ts'
import type { ActionOf, App, PlanLookup } from '../ledger/state/value.ts'
import { GOING_DOWN, type ListedMember, type MemberList } from '../members.ts'
import { holdsData } from './data-hosts.ts'
import { type PlacementView, reassignment, wantedHosts } from './hosts.ts'
import { destinationFor } from './moves.ts'
import { type Condition, ReplicaRecord } from './replica-record.ts'
import { neededByReplica } from './requirements.ts'
import { volumePartners } from './volumes.ts'

/** How many other hosts an app with one replica tries, before its failures are taken to be its own. */
const MAX_TRIES = 2
/** A program without checks counts as serving until it exits, so a replacement has to last this long. */
const PROOF_MS = 10_000
const MIN_FAILOVER_MS = 1_000
/** For an app whose plan this node does not have. */
export const DEFAULT_START_MS = 300_000

export type ReplicaRecords = ReadonlyMap<NodeId, ReplicaRecord>

/** How long a replica may take to start: the deadline that the app's release was deployed with. */
export function startTimeOf({ history, target }: App, plans: PlanLookup | undefined): number {
  const deploy = history.findLast(({ image }) => image === target?.image)
  return (deploy && plans?.(deploy.plan)?.body.deadline) ?? DEFAULT_START_MS
}

export function conditionOf(app: App, member: ListedMember | undefined): Condition {
  const own = member?.layers.find(({ layer, digest }) => layer === app.layer && digest !== null)
  const isUpdating = own !== undefined && (own.state === 'verifying' || GOING_DOWN.includes(own.state))
  // A host that has missed the app's start still reports the stop as healthy.
  const [health, completed] = own?.completed === 'stopped' ? ['failing'] : [own?.health, own?.completed]
  if (member?.status === 'alive' && health === 'passing' && !isUpdating) return 'serving'
  const hasHotfix = member?.taint?.includes('hotfix') === true
  if (!isOver(app.phase) || completed !== undefined || hasHotfix || member?.drained != null) return 'excused'
  if (member?.status === 'failed') return 'down'
  if (isUpdating) return 'excused'
  return member?.status === 'alive' && health === 'failing' ? 'failing' : 'unknown'
}

/** Adds one look to the records of an app's replicas. A pinned or stopped app has none. */
export function watched(
  before: ReplicaRecords | undefined,
  app: App,
  members: Pick<MemberList, 'find'>,
  now: number,
  isRebooting: (node: NodeId) => boolean,
): ReplicaRecords {
  const { placement, assignment } = app
  if (placement === null || assignment === null || isPinned(placement) || placement.replicas === null || isStopped(app))
    return new Map()
  const failoverMs = Math.max(MIN_FAILOVER_MS, placement.failover!)
  return new Map(
    assignment.map(node => {
      const known = before?.get(node)
      const record = known?.failoverMs === failoverMs ? known : new ReplicaRecord(now, failoverMs)
      const condition = conditionOf(app, members.find(node))
      record.observe(now, condition !== 'serving' && isRebooting(node) ? 'excused' : condition)
      return [node, record]
    }),
  )
}

/** While a failing replica is being replaced, returns the hosts that have not served for long enough to relieve it. */
export function unprovenIn({ failedOn = [] }: App, records: ReplicaRecords): NodeId[] {
  if (!failedOn.some(node => records.has(node))) return []
  return [...records].flatMap(([node, record]) =>
    record.hasServedFor(Math.min(PROOF_MS, record.failoverMs)) ? [] : node,
  )
}

/** Says why a replica must not start afresh on another host while its own is there, if so. */
export function obstacleToMove(view: PlacementView, app: App): 'data' | 'shared-volume' | 'runs-once' | undefined {
  if (holdsData(view, app)) return 'data'
  if (volumePartners(view, app).length > 0) return 'shared-volume'
  return neededByReplica(view, app).some(({ runsOnce }) => runsOnce) ? 'runs-once' : undefined
}

/** Whether another host is unlikely to help, given that no replica of the app serves. */
export const isMoveFutile = ({ placement, failedOn = [] }: App, from: NodeId): boolean =>
  placement?.replicas !== 1 || failedOn.filter(node => node !== from).length >= MAX_TRIES

type Change = Pick<ActionOf<'assign'>, 'to' | 'failedOn'>

/** Returns the next step for an app whose assignment needs no other change. */
export function healing(view: PlacementView, app: App, records: ReplicaRecords): Change | undefined {
  const { failedOn = [] } = app
  if (records.size === 0) return undefined
  if (failedOn.length > 0 && records.values().every(({ isCalm }) => isCalm))
    return { to: app.assignment!, failedOn: { from: failedOn, to: [] } }
  const isOverdue = (record: ReplicaRecord): boolean =>
    record.hasFailedFor(record.failoverMs) &&
    // A slow starter fails its checks on every new host at first.
    (record.hasServed || failedOn.length === 0 || record.hasFailedFor(startTimeOf(app, view.plans)))
  const overdue = [...records].flatMap(([node, record]) => (isOverdue(record) ? node : []))
  if (overdue.length === 0 || obstacleToMove(view, app) !== undefined) return undefined
  for (const node of overdue) {
    const change = moveFrom(view, app, records, node)
    if (change !== undefined) return change
  }
  return undefined
}

function moveFrom(view: PlacementView, app: App, records: ReplicaRecords, from: NodeId): Change | undefined {
  const [current, before, unproven] = [app.assignment!, app.failedOn ?? [], unprovenIn(app, records)]
  const { assignment, outgoing } = wantedHosts(view, app, unproven)!
  const failedOn = { from: before, to: [...new Set([...before, from])] }
  if (!assignment.includes(from) || failedOn.to.length > MAX_FAILED_ON) return undefined
  const isSteady = (node: NodeId): boolean => records.get(node)!.hasServedFor(records.get(node)!.failoverMs)
  // The replica that this one was to relieve has recovered.
  if (outgoing.some(node => before.includes(node) && isSteady(node)))
    return { to: current.filter(node => node !== from), failedOn }
  const worksElsewhere = assignment.some(node => isSteady(node) && !records.get(node)!.isInLoop)
  if (!worksElsewhere && !records.get(from)!.isInBootLoop && isMoveFutile(app, from)) return undefined
  const next = destinationFor(view, [app], from, before)
  if (next === undefined) return undefined
  const both = [...current, next].sort()
  return { to: reassignment(view, { ...app, assignment: both, failedOn: failedOn.to }, unproven) ?? both, failedOn }
}
