// Applies the rules of data.ts to a member list.

import {
  capabilitiesOf,
  FleetError,
  isPinned,
  isReachable,
  isUndeployment,
  type NodeId,
  type Plan,
} from '../../protocol/index.ts'
import { placementAfter } from '../ledger/apps/progress.ts'
import { isWrittenOff } from '../ledger/rules/exclusions.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import type { App, AppState, DataHost, DataRecord, PlanLookup } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import {
  type DataReport,
  dataLeftBehind,
  dataRecordOf,
  isDataOutOfUse,
  type LocalData,
  type PlacedHosts,
  reasonToAwaitData,
} from './data.ts'
import { isArriving, isPlaced, matchesPlacement } from './match.ts'
import { neededByReplica, type RequirementsView } from './requirements.ts'

export interface MembersView extends Pick<RequirementsView, 'value' | 'labelsOf'> {
  readonly members: readonly ListedMember[]
  readonly plans?: PlanLookup
  /** The hosts on which an operator has put data of the app that is being placed. */
  readonly restored?: readonly NodeId[]
}

export type RolloutsView = MembersView & { readonly plans: PlanLookup }

const presentIn = ({ value, members }: MembersView): ListedMember[] =>
  members.filter(({ id, group, status }) => group === value.group && status !== 'left' && !isWrittenOff(value, id))

export function placedHosts(view: MembersView, placed: Pick<App, 'placement' | 'assignment'>): PlacedHosts {
  let byId: Map<NodeId, ListedMember> | undefined
  const find = (node: NodeId): ListedMember | undefined => {
    byId ??= new Map(presentIn(view).map(member => [member.id, member]))
    return byId.get(node)
  }
  return {
    isPlaced(node) {
      if (placed.assignment !== null) return placed.assignment.includes(node)
      const member = find(node)
      // An app without a placement still belongs on a host that has gone, should that host return.
      return member === undefined ? placed.placement === null : isPlaced(placed, node, view.labelsOf(member))
    },
    stateOf(node) {
      const status = find(node)?.status
      return status === undefined ? 'gone' : status === 'failed' ? 'failed' : 'present'
    },
  }
}

function reportOf(member: ListedMember, app: string): DataReport[] {
  const { id: node, name, layers } = member
  const layer = layers.find(each => each.layer === app)
  if (layer?.data !== undefined) return [{ node, name, data: layer.data }]
  // A host looks at its disk when it starts the program, so only a running one can tell that there is no data.
  const isRunning = isReachable(member) && layer?.state === 'running' && layer.health === 'passing'
  return isRunning && capabilitiesOf(member).tracksAppData && !isUndeployment(layer.version)
    ? [{ node, name, data: null }]
    : []
}

/** Returns the hosts with an app's data. The placement's tag selector must have been compiled. */
export function dataOf(view: MembersView, app: App): DataRecord {
  const reports = presentIn(view).flatMap(member => reportOf(member, app.layer))
  return dataRecordOf(app, view.plans ?? (() => undefined), reports, placedHosts(view, app))
}

/** Whether a replica that starts afresh on another host could leave data behind. Hidden files may be only caches. */
export const holdsData = (view: MembersView & RequirementsView, app: App): boolean =>
  dataOf(view, app).hosts.some(({ hidden }) => !hidden) ||
  neededByReplica(view, app).some(({ writesToHost }) => writesToHost)

const describeHolders = (holders: readonly DataHost[], hosts: PlacedHosts): string =>
  holders
    .map(({ node, name }) => {
      const state = hosts.stateOf(node)
      return `${name} (${state === 'present' ? 'outside the placement' : state})`
    })
    .join(', ')

/** Returns the error for a plan that would run an app on `hosts`, if that leaves data of the app behind. */
export function dataLossOf(
  view: MembersView,
  app: App,
  after: Pick<App, 'placement' | 'assignment'>,
  { hosts, changesPlacement }: { readonly hosts: readonly ListedMember[]; readonly changesPlacement: boolean },
): FleetError | undefined {
  if (!isPinned(after.placement)) return undefined
  const { layer } = app
  const [{ hosts: holders }, placed] = [dataOf(view, app), placedHosts(view, after)]
  const isNew = ({ id, layers }: ListedMember): boolean =>
    placed.stateOf(id) !== 'gone' &&
    !holders.some(({ node }) => node === id) &&
    !layers.some(each => each.layer === layer && each.digest !== null)
  const added = hosts.filter(isNew)
  if (added.length > 0 && added.every(({ id }) => view.restored?.includes(id))) return undefined
  const left = dataLeftBehind(holders, placed, { addsHosts: added.length > 0, changesPlacement })
  if (left.length === 0) return undefined
  const whyNotMoved = added.length === 0 ? '' : ` and cannot move; see "When data cannot move" in docs/guides/moving.md`
  return new FleetError(
    'refused',
    `${layer} would run without its data, which is on ${describeHolders(left, placed)}${whyNotMoved}; keep ${layer} there, or restore a snapshot on the new host; to go on without that data, deploy with --allow-data-loss`,
    { detail: { refused: 'data-loss' } },
  )
}

/** Returns the plan of an app's rollout, if that is going forward and includes this host. */
export function rolloutFor(app: AppState, plans: PlanLookup, node: NodeId): Plan | undefined {
  const plan = isForward(activePhase(app)) ? plans(app.plan!)?.body : undefined
  return plan?.roster.includes(node) ? plan : undefined
}

/** Says why a host must not install an app without an operator's consent, if so. */
export function installRefusal(view: RolloutsView, app: AppState, node: NodeId, local: LocalData): string | undefined {
  const plan = rolloutFor(app, view.plans, node)
  const placed = plan === undefined ? app : placementAfter(app, plan)
  // Such a host may unpack the release, and starts it only once the move is committed.
  const awaitsMove = !app.assignment?.includes(node) && plan?.moves?.some(({ to }) => to === node)
  if (!isPinned(placed.placement) || isArriving(app, node) || awaitsMove) return undefined
  const [{ hosts: holders }, hosts] = [dataOf(view, app), placedHosts(view, placed)]
  // A plan that was drafted before a move still lists the old host.
  if (app.moves !== undefined && !hosts.isPlaced(node) && !placedHosts(view, app).isPlaced(node))
    return 'held back because it has moved to another host'
  const reason = reasonToAwaitData(holders, hosts, { node, local })
  if (reason === undefined) return undefined
  const cause =
    reason === 'missing'
      ? 'its data on this host is gone; mount or restore it'
      : `its data is on ${describeHolders(holders, hosts)}; bring that host back, or copy its FLEET_DATA here`
  return `held back because ${cause}, or deploy with --allow-data-loss to start without it`
}

/** Says what an operator should know about where a pinned app's data is, if anything. */
export function dataProblemOf(view: MembersView, app: App, holders: readonly DataHost[]): string | undefined {
  const { layer, placement, assignment } = app
  if (placement === null || !isPinned(placement)) return undefined
  const hosts = placedHosts(view, app)
  if (isDataOutOfUse(holders, hosts))
    return `${layer} waits for the host with its data: ${describeHolders(holders, hosts)}${placement.fromSnapshot ? ', or for a snapshot to fail over to' : ''}`
  const strays = presentIn(view).filter(
    member => assignment?.includes(member.id) && !matchesPlacement(placement, view.labelsOf(member)),
  )
  return strays.length === 0
    ? undefined
    : `${layer} stays on ${strays.map(({ name }) => name).join(', ')}, which no longer matches its placement, because it has data`
}
