import type { Digest, Millis, NodeId, Plan } from '../../../protocol/index.ts'
import { newApp, operatorReason, stateOf } from '../apps/app.ts'
import { trimmed } from '../apps/history.ts'
import { completed, held, rolledBack, termsOf } from '../apps/target.ts'
import { budgetAfter } from '../rules/budget.ts'
import { hasBit } from '../state/bits.ts'
import type { App, AppLedger, AppState, HistoryEntry, Permit, PlanLookup, Reason, Target } from '../state/value.ts'
import { generationsOf } from './history.ts'
import type { Generation, LegacyValue, PlanSummary } from './value.ts'

// Converts a ledger of fleetd 0.1 or 0.2 to the per-app format. Until a write converts the stored ledger permanently,
// readers work on a converted copy in memory.

type Summaries = ReadonlyMap<Digest, PlanSummary>

export function summariesOf(value: LegacyValue, plans: PlanLookup): { summaries: PlanSummary[]; isComplete: boolean } {
  const generations = generationsOf(value)
  const summaries = generations
    .flatMap(({ plan }) => plans(plan) ?? [])
    .map(plan => ({
      ...{ terms: termsOf(plan), budget: budgetAfter(plan.body) },
      ...{ previous: plan.body.previous, version: plan.body.version, signedAt: plan.clock },
    }))
  return { summaries, isComplete: summaries.length === generations.length }
}

/** Converts a legacy value to the per-app format, preserving unknown fields from newer fleetd versions. */
export function convert(value: LegacyValue, summaries: readonly PlanSummary[]): AppLedger {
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
      ...{ generation, plan, phase, local, resumeTo, wave, soakUntil, ok, failed, writtenOff, orders, progressAt },
      reason: phase === 'soaking' ? { code: 'soaking', detail: '' } : operatorReason(reason),
      terms: summary?.terms ?? null,
      before: targetOf(summary?.previous ?? null, own.slice(0, -1), byPlan),
    }
  })
  const permits = value.permits.map(permit => withApp(permit, generations))
  return { ...register, format: 3, permits, apps, removed: [], recovery: plan === null ? reason : '' }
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

function entryOf({ phase, ...past }: Generation, history: LegacyValue['history'], summaries: Summaries): HistoryEntry {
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
 * Sets `app` on a permit for a rollout step. Other legacy permits do not identify their layer, so they continue to
 * cover the whole host.
 */
function withApp(permit: Permit, generations: readonly Generation[]): Permit {
  const app = generations.find(({ generation }) => generation === permit.generation)?.layer
  return app !== undefined && (permit.kind === 'replace' || permit.kind === 'revert') ? { ...permit, app } : permit
}

const FAILURE_PREFIX = /^(?:node (\d+) of the roster|the canary) failed: /

/**
 * Parses the legacy reducer's failure text, which gives a roster position, into a reason with a node id. The result is
 * used only for display. With local coordination, the failure that a host reports has such a prefix of its own.
 */
export function withFailedHost({ reason, failed }: Pick<App, 'reason' | 'failed'>, { roster }: Plan): Reason {
  const [lead, position] = FAILURE_PREFIX.exec(reason.detail) ?? []
  if (lead === undefined || (reason.code !== 'operator' && reason.code !== 'host-failed')) return reason
  const node: NodeId | undefined =
    reason.node ?? (position === undefined ? roster.find((_, at) => hasBit(failed, at)) : roster[Number(position) - 1])
  const detail = reason.detail
    .slice(lead.length)
    .replace(FAILURE_PREFIX, '')
    .replace(/; there is no (image before it|way back past) .*$/, '')
  return node === undefined ? reason : { code: 'host-failed', node, detail }
}

/**
 * Returns a layer's state in a legacy ledger. All layers share the newest plan's budget, and wait while that plan is
 * paused or rolling back.
 */
export function legacyStateOf(value: LegacyValue, ledger: AppLedger, layer: string): AppState {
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
