import type { Digest, Millis } from '../../../protocol/index.ts'
import { newApp, operatorReason, stateOf } from '../apps/app.ts'
import { budgetAfter } from '../apps/budget.ts'
import { trimmed } from '../apps/history.ts'
import { completed, held, rolledBack, termsOf } from '../apps/target.ts'
import type { App, AppLedger, AppState, HistoryEntry, Permit, PlanLookup, Target } from '../state/value.ts'
import { generationsOf } from './history.ts'
import type { Generation, PlanSummary, SingleRolloutValue } from './value.ts'

// Converts a single-rollout ledger to the per-app format. Until a write converts the stored ledger permanently,
// readers work on a converted copy in memory.

type Summaries = ReadonlyMap<Digest, PlanSummary>

export function summariesOf(
  value: SingleRolloutValue,
  plans: PlanLookup,
): { summaries: PlanSummary[]; isComplete: boolean } {
  const generations = generationsOf(value)
  const summaries = generations
    .flatMap(({ plan }) => plans(plan) ?? [])
    .map(plan => ({
      terms: termsOf(plan),
      budget: budgetAfter(plan.body),
      previous: plan.body.previous,
      version: plan.body.version,
      signedAt: plan.clock,
    }))
  return { summaries, isComplete: summaries.length === generations.length }
}

/** Converts a value to the per-app format, preserving unknown fields from newer fleetd versions. */
export function convert(value: SingleRolloutValue, summaries: readonly PlanSummary[]): AppLedger {
  const { phase, local, resumeTo, wave, soakUntil, ok, failed, writtenOff, orders = [], ...rest } = value
  const { reason, targets, history, older: _, ...register } = rest
  const { generation, plan, progressAt } = value
  const byPlan = new Map(summaries.map(summary => [summary.terms.plan, summary]))
  const generations = generationsOf(value)
  const images = new Map(Object.entries(targets))
  const layers = new Set([...images.keys(), ...generations.map(({ layer }) => layer)])
  const apps = [...layers].map((layer): App => {
    const own = generations.filter(past => past.layer === layer)
    const last = own.at(-1)
    const summary = last && byPlan.get(last.plan)
    const app: App = {
      ...newApp(layer),
      generation: last?.generation ?? 0,
      target: targetOf(images.get(layer) ?? null, own, byPlan),
      history: trimmed(own.map(past => entryOf(past, history, byPlan))),
      ...(summary === undefined ? {} : { budget: summary.budget }),
    }
    if (last?.plan !== plan) return app
    return {
      ...app,
      generation,
      plan,
      phase,
      local,
      resumeTo,
      wave,
      soakUntil,
      ok,
      failed,
      writtenOff,
      orders,
      progressAt,
      reason: phase === 'soaking' ? { code: 'soaking', detail: '' } : operatorReason(reason),
      terms: summary?.terms ?? null,
      before: targetOf(summary?.previous ?? null, own.slice(0, -1), byPlan),
    }
  })
  const permits = value.permits.map(permit => withApp(permit, generations))
  return { ...register, format: 3, permits, apps, removed: [], recovery: plan === null ? reason : '' }
}

const converted = new WeakMap<SingleRolloutValue, AppLedger>()
const convertedWithoutPlans = new WeakMap<SingleRolloutValue, AppLedger>()

/** Returns a converted copy. Without the value's plans, it does not say which hosts should run each image. */
export function convertedForReading(value: SingleRolloutValue, plans: PlanLookup | undefined): AppLedger {
  const cache = plans === undefined ? convertedWithoutPlans : converted
  const known = cache.get(value)
  if (known !== undefined && (plans === undefined || generationsOf(value).every(({ plan }) => plans(plan))))
    return known
  const { summaries, isComplete } = summariesOf(value, plans ?? (() => undefined))
  // Keep the original permits, since each counts against every layer.
  const ledger = { ...convert(value, summaries), permits: value.permits }
  if (isComplete || plans === undefined) cache.set(value, ledger)
  return ledger
}

/**
 * Rebuilds the record of which hosts should run `image`, by replaying the layer's rollouts since the last successful
 * rollout of another image.
 */
function targetOf(image: Digest | null, generations: readonly Generation[], summaries: Summaries): Target | null {
  if (image === null) return null
  const since = generations.slice(generations.findLastIndex(past => past.phase === 'done' && past.image !== image) + 1)
  return since.reduce<Target | null>(
    (target, past) => {
      const terms = summaries.get(past.plan)?.terms
      if (past.phase === 'aborted') return held(target, 'aborted', terms ?? { ...past, reversible: false })
      if (past.phase !== 'done' && past.phase !== 'rolled-back') return target
      if (terms === undefined) return held(target, 'plan-unknown', { ...past, reversible: true })
      return past.phase === 'done' ? completed(target, terms) : rolledBack(target, terms)
    },
    { image, scopes: [], undone: [], hold: null },
  )
}

function entryOf(
  { phase, ...past }: Generation,
  history: SingleRolloutValue['history'],
  summaries: Summaries,
): HistoryEntry {
  const entry = history.find(({ generation }) => generation === past.generation)
  if (entry !== undefined)
    return { ...entry, end: entry.end && { ...entry.end, reason: operatorReason(entry.end.reason) } }
  const { version = past.image.slice(0, 12), signedAt = 0 as Millis } = summaries.get(past.plan) ?? {}
  return {
    ...past,
    version,
    since: signedAt,
    end: { phase, reason: operatorReason(''), ok: 0, failed: 0, at: signedAt },
  }
}

/**
 * Sets `app` on a permit for a rollout step. Other permits do not identify their layer, so they continue to
 * cover the whole host.
 */
function withApp(permit: Permit, generations: readonly Generation[]): Permit {
  const app = generations.find(({ generation }) => generation === permit.generation)?.layer
  return app !== undefined && (permit.kind === 'replace' || permit.kind === 'revert') ? { ...permit, app } : permit
}

/**
 * Returns a layer's state. All layers share the newest plan's budget, and wait while that plan is
 * paused or rolling back.
 */
export function layerStateOf(value: SingleRolloutValue, ledger: AppLedger, layer: string): AppState {
  const state = { ...stateOf(ledger, layer), hasOwnBudget: false }
  if (state.plan === value.plan) return state
  const { generation, phase } = value
  const budget = ledger.apps.find(({ plan }) => plan === value.plan)?.budget ?? state.budget
  return {
    ...state,
    budget,
    blockedBy: phase === 'paused' || phase === 'reversing' ? { generation, phase } : undefined,
  }
}
