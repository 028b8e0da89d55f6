import type { Digest, Plan } from '../../../protocol/index.ts'
import { operatorReason, stateOf } from '../apps/app.ts'
import { settled } from '../apps/target.ts'
import { formatOf } from '../formats.ts'
import { isOver } from '../rules/stages.ts'
import type { App, AppLedger, AppState, LedgerValue, PlanLookup } from './value.ts'

// The read API for ledger values, used everywhere outside the reducer. It shows both formats as per-app ledgers. Without
// `plans`, a single-rollout value still has the right images, phases and histories, but not which hosts run each image.

/** Caches app states per ledger value, since every layer of a host reads the same value repeatedly. */
const states = new WeakMap<AppLedger, Map<string, AppState>>()
const MAX_CACHED_STATES = 1024

export const asAppLedger = (value: LedgerValue, plans?: PlanLookup): AppLedger => formatOf(value).read(value, plans)

export const appsOf = (value: LedgerValue, plans?: PlanLookup): readonly App[] => asAppLedger(value, plans).apps

export function appState(value: LedgerValue, layer: string, plans?: PlanLookup): AppState {
  const ledger = asAppLedger(value, plans)
  const known = states.get(ledger) ?? new Map<string, AppState>()
  const state = known.get(layer) ?? formatOf(value).stateOf(value, ledger, layer)
  // Bound the cache, because clients can ask for arbitrary layer names.
  if (known.size < MAX_CACHED_STATES) states.set(ledger, known.set(layer, state))
  return state
}

/** Returns the rollouts that operator orders can still change, oldest first. */
export const rolloutsIn = (value: LedgerValue, plans?: PlanLookup): AppState[] =>
  appsOf(value, plans)
    .filter(({ plan }) => plan !== null)
    .sort((a, b) => a.generation - b.generation)
    .map(({ layer }) => appState(value, layer, plans))

/**
 * Returns the group's newest rollout. If there is none, returns a placeholder whose `layer` is '' and whose phase is
 * `idle`, or `aborted` after a ledger recovery.
 */
export function newestRollout(value: LedgerValue, plans?: PlanLookup): AppState {
  const ledger = asAppLedger(value, plans)
  const { generation, permits, progressAt, recovery } = ledger
  const app = ledger.apps.find(({ plan }) => plan !== null && plan === ledger.plan)
  if (app !== undefined) return appState(value, app.layer, plans)
  const phase = generation === 0 ? 'idle' : 'aborted'
  return { ...stateOf(ledger, ''), generation, permits, progressAt, phase, reason: operatorReason(recovery) }
}

/**
 * Returns the active rollout that blocks a new plan for `layer`. With `perApp`, only a rollout of the same layer
 * counts; otherwise any rollout does.
 */
export const rolloutBefore = (value: LedgerValue, layer: string, perApp: boolean, plans: PlanLookup): App | undefined =>
  appsOf(value, plans).find(app => !isOver(settled(app).phase) && (app.layer === layer || !perApp))

/**
 * Returns the app's state for display. A rollout with `coordination: local` can wait months for offline devices, so it
 * is shown as done once any later plan has started.
 */
export const asShown = <T extends App>(value: LedgerValue, app: T): T => (app.plan === value.plan ? app : settled(app))

export const targetsOf = (value: LedgerValue): Record<string, Digest> =>
  Object.fromEntries(
    appsOf(value)
      .map(app => asShown(value, app))
      .flatMap(({ layer, target }) => (target === null ? [] : [[layer, target.image]])),
  )

export const layerOf = (value: LedgerValue, generation: number): string | undefined =>
  appsOf(value).find(({ history }) => history.some(past => past.generation === generation))?.layer

/** Returns the current or final phase of a plan's rollout, or undefined if the plan is not in the ledger's history. */
export function phaseOfPlan(value: LedgerValue, id: Digest): App['phase'] | undefined {
  for (const { history, phase } of appsOf(value)) {
    const entry = history.find(({ plan }) => plan === id)
    if (entry !== undefined) return entry.end?.phase ?? phase
  }
  return undefined
}

/** Returns the ids of the plans that a ledger value refers to. Hosts may need those plans to act on the value. */
export const plansIn = (value: LedgerValue): Digest[] =>
  formatOf(value)
    .planEntries(value)
    .map(({ plan }) => plan)

export const refersTo = (value: LedgerValue, id: Digest): boolean => value.plan === id || plansIn(value).includes(id)

/**
 * Whether any app has assigned replicas or an active rollout, so that hosts should expect ledger changes. Local
 * rollouts do not count: they grant no permits, and may wait months for absent hosts.
 */
export const isActive = (value: LedgerValue): boolean =>
  appsOf(value).some(({ phase, local, assignment }) => assignment !== null || !(local || isOver(phase)))

/** Returns the hosts in the rosters of the newest rollout and of all active rollouts. */
export const rostersOf = (value: LedgerValue, plans: PlanLookup): Plan['roster'] =>
  rolloutsIn(value, plans)
    .filter(({ phase, plan }) => !isOver(phase) || plan === value.plan)
    .flatMap(({ plan }) => plans(plan!)?.body.roster ?? [])
