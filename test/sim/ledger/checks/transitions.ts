import type { Digest, Plan } from '../../../../protocol/index.ts'
import type { LedgerValue } from '../../../../rollout/index.ts'
import { appOf, hasApps, isActive, isPastFailureLimit, isSet, type Rollout, rolloutOf, rolloutsOf } from './read.ts'

/** Looks up the plans and orders that operators have signed. */
export interface Signed {
  /** Returns the plan with this ID, or undefined if the operators never submitted it. */
  plan(id: Digest | null): Plan | undefined
  wasOrdered(verb: string, generation: number): boolean
}

/**
 * Yields the violations of plan authorization (I3), generation order (I4), image denial (I6) and the failure limit (I7)
 * between two committed values. The values may be several writes apart, with no recovery between them.
 */
export function* violationsBetween(before: LedgerValue, value: LedgerValue, signed: Signed): Generator<string> {
  if (hasApps(before) && !hasApps(value)) yield 'the ledger went back to the old format'
  const isNext = value.version === before.version + 1
  for (const earlier of rolloutsOf(before)) {
    const later = rolloutOf(value, earlier.layer)
    if (later !== undefined && later.generation < earlier.generation)
      yield `I4: generation ${later.generation} of ${later.layer} after ${earlier.generation}`
    if (isNext && isActive(earlier) && later?.plan !== earlier.plan)
      yield `I4: a generation has replaced another that was ${earlier.phase}`
  }
  for (const rollout of rolloutsOf(value)) {
    const { generation } = rollout
    const plan = signed.plan(rollout.plan)
    if (plan === undefined) {
      yield 'I3: a plan has begun that no two operators meant'
      continue
    }
    if (rollout.phase === 'aborted' && !signed.wasOrdered('abort', generation) && !stopsItself(value, rollout, plan))
      yield `I4: generation ${generation} is aborted, and nobody has said so`
    const earlier = rolloutOf(before, rollout.layer)
    if (earlier?.plan !== rollout.plan) {
      if (generation <= before.generation) yield `I3: generation ${generation} has begun after ${before.generation}`
      if (isNext && before.denied.includes(plan.image) && !plan.force)
        yield 'I6: a generation has begun for an image that is denied'
    } else if (isPastFailureLimit(earlier, plan))
      for (const permit of value.permits)
        if (permit.token >= before.nextToken && permit.kind === 'replace' && permit.generation === generation)
          yield `I7: token ${permit.token} was granted past the failure limit`
  }
}

const stopsItself = (value: LedgerValue, rollout: Rollout, plan: Plan): boolean =>
  plan.previous === null &&
  (failedItsPreDeploy(value, plan) ||
    // checks/stacks.ts checks that the deploy has failed.
    (plan.stack !== undefined && ['stack-failed', 'no-host'].includes(appOf(value, plan.layer)!.reason.code)) ||
    (plan.onFailure === 'stop' && (isPastFailureLimit(rollout, plan) || lostTooMany(value, rollout, plan))))

/** Whether the voters reclaimed more hosts with the new image than may be down, or during a soak all that had it. */
function lostTooMany(value: LedgerValue, { soakUntil, ok }: Rollout, plan: Plan): boolean {
  const lost = appOf(value, plan.layer)?.lost?.length ?? 0
  const updated = plan.roster.filter((_, index) => isSet(ok, index)).length
  return lost > plan.maxUnavailable || (soakUntil > 0 && lost > 0 && lost >= updated)
}

/**
 * Whether the rollout ended because its pre-deploy command failed or had no host to run on. The command's recorded
 * result is ignored, because a host that was declared lost may return and report success.
 */
function failedItsPreDeploy(value: LedgerValue, { layer, generation, preDeploy }: Plan): boolean {
  const app = appOf(value, layer)
  const hasEnded = app?.jobs?.some(({ runs }) => runs.some(({ due, end }) => due === generation && end !== null))
  return preDeploy === true && app?.reason.code === (hasEnded === true ? 'pre-deploy-failed' : 'no-host')
}

/**
 * Whether a voter, rather than an operator, may have aborted the rollout. In the legacy format, a voter aborts when a
 * host is lost in mid-update and the rollout cannot be rolled back.
 */
export function abortsInsteadOfDenying(before: LedgerValue, value: LedgerValue, signed: Signed): boolean {
  const plan = signed.plan(value.plan)
  if (hasApps(value) || value.phase !== 'aborted' || plan === undefined) return false
  const hadTurn = before.permits.some(({ kind, generation }) => kind === 'replace' && generation === plan.generation)
  return hadTurn && (plan.previous === null || !plan.reversible)
}
