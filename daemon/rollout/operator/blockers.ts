import {
  AGENT_LAYER,
  type Blocked,
  diagnoseHost,
  hostText,
  isReachable,
  type LayerState,
  type Millis,
  type NodeId,
  type Plan,
  reclaimAfterOf,
  type ServiceFacts,
} from '../../../protocol/index.ts'
import {
  type AppState,
  activePhase,
  awaited,
  disrupts,
  failingLayers,
  isHostPermit,
  isOver,
  isWrittenOff,
  overAppBudget,
  type Permit,
  rosterIndex,
  soakBlockers,
  type UnavailableMember,
  zoneIn,
} from '../../../rollout/index.ts'
import type { MemberDirectory } from '../../cluster/members/directory.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

/** The maximum number of blocking hosts named in a message, and listed in an API response. */
const MAX_NAMED = 3
const MAX_LISTED = 64

export interface BlockerLookup
  extends Pick<MemberDirectory, 'named' | 'find' | 'down' | 'notServing' | 'notServingByApp'> {
  reclaimAfterMs?(group: string): number | undefined
}

export const blockerLookup = ({ directory, trust }: Pick<NodeContext, 'directory' | 'trust'>): BlockerLookup => ({
  ...directory,
  reclaimAfterMs: group => reclaimAfterOf(trust.demand().policy, group),
})

export interface BlockerScope {
  readonly app: AppState
  readonly plan: Plan
  readonly members: BlockerLookup
  /** The wall clock. */
  readonly now: Millis
  /**
   * Whether hosts that fail other layers' checks also count against this layer's budget. Treated as false if unknown.
   */
  readonly countsAllLayers?: (layer: string) => boolean
  /** Looks up another app's state, because that app's budget can block the rollout of a system image. */
  readonly appOf?: (layer: string) => AppState
}

/** The states that a layer passes through before it gets a permit. */
const PREPARING: readonly LayerState[] = ['fetching', 'staged', 'waiting']

/** Whether a permit will be released without an operator's help. */
const isBusy = (members: BlockerLookup, permit: Permit): boolean =>
  (permit.app !== undefined || !isHostPermit(permit)) && isReachable(members.find(permit.node))

/** Whether an update of the layer takes the host's daemon down, so that the host is listed as failed for a while. */
export const restartsDaemon = (members: Pick<BlockerLookup, 'find'>, node: NodeId, layer: string): boolean =>
  layer === AGENT_LAYER || members.find(node)?.layers.some(each => each.layer === layer && each.wholeHost) === true

/** Whether a permit's holder may be down for this rollout, and is not overdue. */
const isDueBack = ({ app, plan, members, now }: BlockerScope, { node, kind, generation, since }: Permit): boolean =>
  (kind === 'replace' || kind === 'revert') &&
  generation === app.generation &&
  now < since + plan.deadline &&
  restartsDaemon(members, node, app.layer)

const holdersOf = ({ permits }: AppState): Set<NodeId> => new Set(permits.map(({ node }) => node))

/** Returns the hosts that block an active or paused rollout. Undefined if any host can make progress. */
export function rolloutBlockers(scope: BlockerScope): Blocked | undefined {
  const { app, plan, members } = scope
  if (isOver(app.phase) || app.local || app.waitsFor !== undefined) return undefined
  if (activePhase(app) === 'soaking')
    return describe('the new image may have taken hosts down', soakBlockers(app, plan, members), app, members)
  if (app.permits.some(permit => isBusy(members, permit) || isDueBack(scope, permit))) return undefined
  const waiting = awaited(app, plan)
  const holders = holdersOf(app)
  const live = waiting.filter(node => isReachable(members.find(node)) && !holders.has(node))
  if (live.length > 0)
    return (
      budgetBlockers(scope, live, plan.maxUnavailable) ??
      (plan.strategy === 'at-once' ? undefined : systemBlockers(scope, live))
    )
  // The budget is not the obstacle: the remaining hosts are down, or are drained and may not be skipped.
  const drained = app.permits.filter(({ node }) => rosterIndex(plan, node) >= 0).map(({ node }) => node)
  return describe(
    'the rollout is waiting for hosts that are out of service',
    waiting.length > 0 ? waiting : drained,
    app,
    members,
  )
}

/** Returns the hosts that prevent a member from getting a permit for a layer, during or between rollouts. */
export function memberBlockers(scope: BlockerScope, node: NodeId): Blocked | undefined {
  const { app, members } = scope
  if (!isOver(app.phase)) return rolloutBlockers(scope)
  if (app.permits.some(permit => permit.node === node || isBusy(members, permit))) return undefined
  return budgetBlockers(scope, [node], app.budget.hosts) ?? systemBlockers(scope, [node])
}

/**
 * Returns the hosts that use up the max-unavailable budget. Returns undefined if progress is possible: the ledger would
 * grant a permit to one of `candidates`, or to a failing host that goes before them.
 */
function budgetBlockers(
  { app, plan, members, countsAllLayers }: BlockerScope,
  candidates: readonly NodeId[],
  budget: number,
): Blocked | undefined {
  const { layer } = app
  const zoneOf = (node: NodeId): string => members.find(node)?.zone ?? ''
  const refusalOf = (node: NodeId, unavailable: readonly UnavailableMember[]) =>
    overAppBudget(app, plan, { node, zone: zoneOf(node), unavailable }, budget)
  const unavailableFor = (node: NodeId): readonly UnavailableMember[] =>
    (plan.strategy === 'surge'
      ? members.down(app.group)
      : app.hasOwnBudget
        ? members.notServingByApp(app.group, node)
        : members.notServing(app.group, node, countsAllLayers?.(layer) === true ? undefined : layer)
    ).filter(other => !isWrittenOff(app, other.node) && disrupts(app, other))
  const holders = holdersOf(app)
  const isCandidate = new Set(candidates)
  const roomByZone = new Map<string, boolean>()
  /** Whether the budget allows a permit for this node, counting existing permits but not unavailable hosts. */
  const hasRoom = (node: NodeId): boolean => {
    const zone = zoneIn(plan, node) ?? zoneOf(node)
    if (!roomByZone.has(zone)) roomByZone.set(zone, refusalOf(node, []) === undefined)
    return roomByZone.get(zone)!
  }
  const goesFirst = (node: NodeId): boolean => {
    const member = members.find(node)
    if (member === undefined || !isReachable(member)) return false
    const isEmpty = !member.layers.some(each => each.layer === layer && (each.digest !== null || each.wholeHost))
    if (!(isEmpty && app.hasOwnBudget) && !failingLayers(member).includes(layer)) return false
    if (holders.has(node) || !hasRoom(node)) return false
    return isCandidate.has(node) || member.layers.some(each => each.layer === layer && PREPARING.includes(each.state))
  }
  // Check one candidate per zone, because the budget gives the same result for all hosts in a zone.
  const byZone = new Map<string, NodeId>()
  for (const node of candidates.toReversed()) {
    const zone = zoneOf(node)
    if (byZone.has(zone)) continue
    if (refusalOf(node, unavailableFor(node)) === undefined) return undefined
    byZone.set(zone, node)
  }
  const askers = [...byZone.values()]
  const counted = unavailableFor(askers[0]!)
  const unavailable = counted.map(({ node }) => node)
  if (candidates.some(goesFirst) || unavailable.some(goesFirst)) return undefined
  const limit =
    refusalOf(askers[0]!, counted)?.refused === 'zone'
      ? `the limit of ${app.budget.perZone} per zone`
      : `the budget of ${budget}`
  const blockers = new Set([
    ...app.permits.filter(permit => disrupts(app, permit)).map(({ node }) => node),
    ...unavailable,
  ])
  return describe(
    `${limit}${layer === plan.layer || !app.hasOwnBudget ? '' : ` for ${layer}`} is used up`,
    [...blockers],
    app,
    members,
  )
}

/**
 * Returns the hosts that hold up an operating system update, which takes all of a host's apps down. Undefined unless
 * every waiting host in `candidates` runs an app whose disruption budget is used up.
 */
function systemBlockers(scope: BlockerScope, candidates: readonly NodeId[]): Blocked | undefined {
  const { app, members, appOf } = scope
  if (appOf === undefined || !app.hasOwnBudget) return undefined
  let blocked: Blocked | undefined
  for (const node of candidates.slice(0, MAX_LISTED)) {
    const layers = members.find(node)?.layers ?? []
    if (!layers.some(({ layer, wholeHost, health }) => layer === app.layer && wholeHost && health !== 'failing'))
      return undefined
    blocked = layers
      .filter(({ layer, digest }) => digest !== null && layer !== app.layer && layer !== AGENT_LAYER)
      .map(({ layer }) => appOf(layer))
      .filter(app => !app.permits.some(permit => isBusy(members, permit)))
      .map(app => budgetBlockers({ ...scope, app }, [node], app.budget.hosts))
      .find(each => each !== undefined)
    if (blocked === undefined) break
  }
  return blocked
}

function describe(lead: string, nodes: readonly NodeId[], app: AppState, members: BlockerLookup): Blocked | undefined {
  if (nodes.length === 0) return undefined
  const facts = nodes.slice(0, MAX_LISTED).map(node => serviceFactsOf(node, app, members))
  const hosts = facts.map(host => diagnoseHost(host, members.named(host.name)))
  const named = hosts.slice(0, MAX_NAMED).map(hostText)
  const more = nodes.length > MAX_NAMED ? ` and ${nodes.length - MAX_NAMED} more` : ''
  return { hosts, message: `${lead}: ${named.join(', ')}${more}` }
}

export function serviceFactsOf(id: NodeId, app: AppState, members: BlockerLookup): ServiceFacts {
  const member = members.find(id)
  const permit = app.permits.find(({ node }) => node === id)
  const name = member?.name ?? permit?.name ?? id
  const reclaimAfterMs = app.hasOwnBudget ? members.reclaimAfterMs?.(app.group) : undefined
  return {
    id,
    name,
    status: member?.status,
    layers: member?.layers,
    permit,
    isWrittenOff: isWrittenOff(app, id),
    reclaimAfterMs,
  }
}
