import { type Digest, windowsAt } from '../../protocol/index.ts'
import { activePhase, hasFailed } from '../ledger/rules/stages.ts'
import type { AppState } from '../ledger/state/value.ts'
import { hasConsent } from './gates.ts'
import type { ReplacementState } from './state.ts'
import { type Move, nextMove, type ReplacementTarget } from './target.ts'
import type { Input, ReplaceIntent } from './types.ts'

// Which update a layer should make, and whether one that it has begun is still wanted.

export function moveOf(m: ReplacementState, app: AppState): Move {
  const { rosterId, host, plans, newestPlan } = m.ledger
  return nextMove({
    now: m.dateOf(m.now),
    app,
    node: m.node,
    rosterId,
    host,
    plans,
    newestPlan,
    current: m.current,
    reinstall: m.reinstall,
    consent: m.consent,
    failing: m.health.state === 'failing',
    removable: m.strategy.isRemovable,
    runsWithoutImage: m.strategy.withoutImage !== 'nothing',
  })
}

export const isSameUpdate = (a: ReplacementTarget, b: ReplacementTarget): boolean =>
  a.plan === b.plan && a.image === b.image

/** Returns the id of the latest plan that rolled out this image, if the ledger's history has one. */
export const planOfImage = ({ ledger }: ReplacementState, image: Digest): Digest | null =>
  ledger.app?.history.findLast(past => past.image === image)?.plan ?? null

/** Describes the first requirement of the staged image that the host's other layers do not meet. */
export function unmetRequirement({ staged, beside }: ReplacementState): string | undefined {
  for (const [layer, image] of Object.entries(staged.requires)) {
    const runs = beside[layer]
    if (runs !== image)
      return `waiting for layer ${layer} to run ${image.slice(0, 12)}, which the new image requires; ${runs === undefined ? 'this host has no such layer' : `it runs ${runs?.slice(0, 12) ?? 'nothing'}`}`
  }
  return undefined
}

export function intentFor(m: ReplacementState, wanted: ReplacementTarget, grant: Input<'granted'>): ReplaceIntent {
  const { permit, before } = grant
  const kind = wanted.converges ? wanted.kind : permit.kind
  const strikes = m.strategy.strikes(m, wanted, permit.token)
  const reconfigures = m.reinstall?.reconfigures === true && kind === 'replace' && m.current === wanted.image
  return {
    act: 'replace',
    plan: wanted.plan,
    token: permit.token,
    kind,
    from: m.current,
    to: wanted.image,
    minHealthy: wanted.minHealthy,
    deadline: wanted.deadline,
    failure: null,
    ...(strikes !== undefined && { strikes }),
    ...(before && { before }),
    ...(reconfigures && { reconfigures }),
    ...(wanted.converges && { converges: true }),
    ...(wanted.passing && { passing: true }),
    // The old instance must not run on once an irreversible image has started.
    ...(m.staged.startsFirst === true && m.staged.reversible && { startsFirst: true }),
    ...(!m.staged.reversible && kind === 'replace' && { oneWay: true }),
  }
}

/**
 * Returns why an update must be cancelled before its flip, or undefined. The rollout or maintenance window may have
 * ended, or the plan expired, since the permit was granted.
 */
export function reasonToCancel(m: ReplacementState, intent: ReplaceIntent, app: AppState): string | undefined {
  if (intent.converges === true) return reasonNotToConverge(m, intent, app)
  if (app.plan !== intent.plan)
    return `another rollout${app.plan === null ? '' : ` (generation ${app.generation})`} started before this node was updated`
  if (app.phase === 'aborted') return 'the rollout was aborted before this node was updated'
  if (intent.kind !== 'replace') return undefined
  if (activePhase(app) === 'reversing') return 'the rollout is rolling back'
  const plan = m.ledger.plans(intent.plan)?.body
  if (plan === undefined) return "this host no longer has the rollout's plan"
  if (hasFailed(app, plan)) return 'the rollout has reached its failure limit'
  const date = m.dateOf(m.now)
  const disrupts = m.current !== null || m.strategy.withoutImage !== 'nothing'
  if (disrupts && !hasConsent(m.consent, intent.plan, date))
    return 'operator consent expired before this node was updated'
  if (date > plan.notAfter) return `plan ${plan.generation} expired before this node was updated`
  if (!windowsAt(plan.windows, date).open) return 'the maintenance window closed before this node was updated'
  // The host may have heard of a newer plan while `value` was being read.
  return m.ledger.app!.generation > app.generation ? 'a newer plan has superseded the plan for this update' : undefined
}

/** Returns a reason to cancel an update made outside a rollout, if the ledger no longer calls for that update. */
function reasonNotToConverge(m: ReplacementState, intent: ReplaceIntent, app: AppState): string | undefined {
  const move = moveOf(m, app)
  if (move.type === 'nothing') return move.reason
  const wanted = move.type === 'replace' ? move.wanted : undefined
  if (!wanted?.converges || wanted.image !== intent.to || wanted.kind !== intent.kind)
    return `rollout generation ${app.generation} has changed what this node should run`
  return wanted.open ? undefined : wanted.waitingFor
}
