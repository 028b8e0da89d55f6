import type { Digest, Plan } from '../../../../protocol/index.ts'
import type { LedgerValue } from '../../../../rollout/index.ts'
import { appOf, hasApps, isActive, isPastFailureLimit, type Rollout, rolloutOf, rolloutsOf } from './read.ts'

/** What operators have signed. */
export interface Signed {
  /** Undefined unless they submitted the plan. */
  plan(id: Digest | null): Plan | undefined
  wasOrdered(verb: string, generation: number): boolean
}

/** The violations of I3, I4, I6 and I7 between two committed values of one era, which may be several steps apart. */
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
    (plan.onFailure === 'stop' &&
      (isPastFailureLimit(rollout, plan) || (appOf(value, plan.layer)?.lost?.length ?? 0) > plan.maxUnavailable)))

/** The run may show a success later, if its host was given up and returns. */
function failedItsPreDeploy(value: LedgerValue, { layer, generation, preDeploy }: Plan): boolean {
  const app = appOf(value, layer)
  const hasEnded = app?.jobs?.some(({ runs }) => runs.some(({ due, end }) => due === generation && end !== null))
  return preDeploy === true && app?.reason.code === (hasEnded === true ? 'pre-deploy-failed' : 'no-host')
}

/** In the old format, a voter aborts a rollout without a way back when it loses a host during that host's turn. */
export function abortsInsteadOfDenying(before: LedgerValue, value: LedgerValue, signed: Signed): boolean {
  const plan = signed.plan(value.plan)
  if (hasApps(value) || value.phase !== 'aborted' || plan === undefined) return false
  const hadTurn = before.permits.some(({ kind, generation }) => kind === 'replace' && generation === plan.generation)
  return hadTurn && (plan.previous === null || !plan.reversible)
}
