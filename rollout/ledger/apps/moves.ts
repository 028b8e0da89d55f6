// Records the move of apps and their data to another host. The commit is the one instant at which the owner changes (D3).
import { MOVES_FEATURE, type NodeId, type Plan } from '../../../protocol/index.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { refuse } from '../rules/refusal.ts'
import { activePhase, isForward, isOver } from '../rules/stages.ts'
import { coversHost } from '../state/state.ts'
import type { ActionOf, App, AppLedger, AppState, Moves, PlanLookup, Refusal } from '../state/value.ts'
import { stateOf, withState } from './app.ts'
import { MAX_DATA_HOSTS } from './data.ts'
import { lastCompleted } from './history.ts'
import { leaseTimeOf } from './lease.ts'
import { giveUpWithoutPause, MAX_DETAIL, unstalled } from './progress.ts'

type Move = ActionOf<'move'>
type Hosts = Pick<Move, 'from' | 'to'>

/** Returns the plan of an app's rollout, if that is going forward and asks for this move. */
export function planOfMove(app: App, plans: PlanLookup, { from, to }: Hosts): Plan | undefined {
  const plan = isForward(activePhase(app)) ? plans(app.plan!)?.body : undefined
  return plan?.moves?.some(move => move.from === from && move.to === to) ? plan : undefined
}

export const isMoveUnderWay = ({ moves }: App, { id, from, to }: Hosts & Pick<Move, 'id'>): boolean =>
  moves?.last === id && moves.current?.from === from && moves.current.to === to

/**
 * Says how a move has ended. An outdated ledger value gives `open` at worst. Once the app has moved on again, the answer
 * is `stayed`, so the old host must also be placed before it starts the app.
 */
export function outcomeOfMove(app: App, move: Hosts & Pick<Move, 'id'>): 'open' | 'moved' | 'stayed' {
  if ((app.moves?.last ?? 0) < move.id || isMoveUnderWay(app, move)) return 'open'
  return app.moves!.arrived.some(({ id }) => id === move.id) ? 'moved' : 'stayed'
}

export function applyMove(ledger: AppLedger, action: Move, plans: PlanLookup): AppLedger | Refusal {
  const { step, id, from, to, now } = action
  const apps = action.apps.map(layer => stateOf(ledger, layer))
  const open = apps.filter(app => isMoveUnderWay(app, action))
  const update = (some: readonly AppState[], change: (app: AppState, plan: Plan | undefined) => AppState): AppLedger =>
    some.reduce((next, { layer }) => {
      const app = stateOf(next, layer)
      const plan = planOfMove(app, plans, action)
      return withState(next, change(plan ? { ...unstalled(app, plan), progressAt: now } : app, plan))
    }, ledger)

  if (step === 'cancel') {
    const isAskedFor = (app: AppState): boolean => action.failure !== undefined && isPlanned(app, action, plans)
    const isMeant = (app: AppState): boolean =>
      open.includes(app) && app.moves!.current!.isFailover === action.isFailover
    const affected = apps.filter(app => isMeant(app) || isAskedFor(app))
    if (affected.length === 0) return refuse('unchanged', 'the move has already ended')
    return update(affected, (app, plan) => cancelled(app, plan, action))
  }
  if (step === 'begin' && open.length === apps.length) return refuse('unchanged', 'the move has already begun')
  // Ids only grow, so a request that was delayed cannot revive a move that has ended.
  const isStale = step === 'begin' ? apps.some(({ moves }) => id <= (moves?.last ?? 0)) : open.length < apps.length
  if (isStale) return refuse('stale', 'the move has already ended')
  const obstacle = obstacleTo(ledger, apps, action, plans)
  if (obstacle !== undefined) return refuse('conflict', obstacle)
  if (step === 'commit') return update(apps, (app, plan) => committed(withoutRollout(app, plans), plan, action))
  return update(apps, app => ({
    ...app,
    moves: {
      arrived: [],
      ...app.moves,
      last: id,
      current: { from, to, ...(action.isFailover && { isFailover: true }) },
    },
  }))
}

const isPlanned = (app: AppState, move: Move, plans: PlanLookup): boolean =>
  planOfMove(app, plans, move) !== undefined && app.assignment?.includes(move.from) !== false

function obstacleTo(ledger: AppLedger, apps: readonly AppState[], move: Move, plans: PlanLookup): string | undefined {
  const { from, to } = move
  if (from === to || isWrittenOff(ledger, to) || ledger.permits.some(each => each.node === to && coversHost(each)))
    return 'the new host is out of service or written off'
  const isFailover = move.step === 'begin' ? move.isFailover : apps.some(({ moves }) => moves?.current?.isFailover)
  const hasPlan = apps.some(app => isPlanned(app, move, plans))
  for (const app of apps) {
    const { layer, placement, assignment } = app
    const isMovable = assignment === null ? hasPlan : assignment.includes(from) && !assignment.includes(to)
    if (app.target === null || placement === null || !isMovable) return `the placement of ${layer} does not allow it`
    if (app.moves?.current !== undefined && !isMoveUnderWay(app, move)) return `another move of ${layer} is under way`
    if (isFailover && !(placement.fromSnapshot && app.lease?.expiredOn === from))
      return `${layer} may not fail over, or its host has its lease again`
    if (![from, null].includes(app.lease?.holder ?? null)) return `another host has the lease of ${layer}`
    const isUpdating =
      ledger.permits.some(permit => permit.node === from && permit.app === layer) ||
      (!isOver(app.phase) && plans(app.plan!)!.body.roster.includes(from))
    // The rollout of a lost host could otherwise keep the app down.
    if (isUpdating && !isFailover) return `a rollout of ${layer} is under way`
  }
  return undefined
}

/** A rollout that went on after a failover would give the app back to the lost host, and to its outdated data. */
function withoutRollout(app: AppState, plans: PlanLookup): AppState {
  const { from, isFailover } = app.moves!.current!
  if (!isFailover || !isForward(activePhase(app))) return app
  return giveUpWithoutPause(app, plans(app.plan!)!.body, {
    code: 'host-failed',
    node: from,
    detail: 'the app has failed over from it',
  })
}

const ended = ({ current: _, ...moves }: Moves): Moves => moves

function cancelled(app: AppState, plan: Plan | undefined, move: Move): AppState {
  const after = isMoveUnderWay(app, move) ? { ...app, moves: ended(app.moves!) } : app
  if (plan === undefined || move.failure === undefined) return after
  const detail = [...move.failure].slice(0, MAX_DETAIL).join('')
  return giveUpWithoutPause(after, plan, { code: 'host-failed', node: move.from, detail })
}

function committed(app: AppState, plan: Plan | undefined, { id, from, to, name = '', now }: Move): AppState {
  const holders = (app.data?.hosts ?? []).filter(({ node }) => node !== to)
  const assignment = (app.assignment ?? hostsWithoutAssignment(app, plan, from))
    .filter(node => node !== from && node !== to)
    .concat(to)
    .sort()
  const hosts = holders.map(host => (host.node === from ? { ...host, node: to, name } : host))
  const arrived = app.moves!.arrived.filter(({ node }) => node !== to && assignment.includes(node))
  const lost = (app.moves!.lost ?? []).filter(node => node !== to).concat(app.moves!.current!.isFailover ? from : [])
  const isListed = hosts.some(({ node }) => node === to)
  return {
    ...app,
    assignment,
    data: {
      generation: lastCompleted(app),
      ...app.data,
      hosts: isListed ? hosts : [...hosts, { node: to, name, hidden: true as const }].slice(0, MAX_DATA_HOSTS),
    },
    moves: {
      ...ended(app.moves!),
      arrived: [...arrived, { node: to, id, from, at: now }],
      lost: lost.slice(-MAX_DATA_HOSTS),
    },
    // The old host has stopped the app. Should the new one fail before it renews the lease, that expires like any other.
    ...(app.placement?.exclusive && {
      lease: { holder: to, count: (app.lease?.count ?? 0) + 1, ms: leaseTimeOf(app.placement) },
    }),
  }
}

/** An app without `replicas` gets an assignment until its plan is done, since its old placement would exclude the new host. */
function hostsWithoutAssignment({ data }: AppState, plan: Plan | undefined, from: NodeId): NodeId[] {
  const moves = plan?.moves ?? []
  const staying = plan?.roster.filter(node => !moves.some(({ to }) => to === node)) ?? []
  return [
    ...new Set([from, ...staying, ...moves.map(move => move.from), ...(data?.hosts ?? []).map(({ node }) => node)]),
  ]
}

/** Ends the move of an app that gets a new rollout, since the release and the volumes that it was begun with may change. */
export const withoutMove = (app: AppState): AppState =>
  app.moves?.current === undefined || app.moves.current.isFailover ? app : { ...app, moves: ended(app.moves) }

/** A voter that knows neither moves nor leases would start such an app elsewhere, so it must refuse the ledger. */
export function withRequiredFeature(ledger: AppLedger): AppLedger {
  const isNeeded = ledger.apps.some(
    ({ placement, lease, moves }) => placement?.exclusive || lease?.holder || moves?.current,
  )
  const { requires: before = [], ...rest } = ledger
  if (isNeeded === before.includes(MOVES_FEATURE)) return ledger
  const requires = isNeeded ? [...before, MOVES_FEATURE] : before.filter(name => name !== MOVES_FEATURE)
  return { ...rest, ...(requires.length > 0 && { requires }) }
}
