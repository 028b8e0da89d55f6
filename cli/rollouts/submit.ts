import { setTimeout as wait } from 'node:timers/promises'
import {
  FleetError,
  type Millis,
  markCritical,
  type Order,
  PLAN,
  type Plan,
  type Statement,
  sign,
  toFleetError,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import type { Signer } from '../trust/signer.ts'
import { saveStatement } from '../trust/statement-file.ts'
import { countSigned, followPlan, submitPlan } from './approval.ts'
import { readRollout } from './find.ts'
import type { Report } from './follow.ts'
import { ensureSpareCopy, type SpareCopyOptions } from './spare-copy.ts'

/**
 * The maximum number of attempts to submit a plan. A plan is retried each time another app's plan starts first, so this
 * number also limits how many deploys can start simultaneously.
 */
const MAX_ATTEMPTS = 32
const MAX_JITTER_MS = 200

export interface Submission {
  readonly plan: Plan
  /** The order to abort the rollout that the plan supersedes. */
  readonly abort?: Statement<Order>
  /** Drafts the plan again, from the same request and the group's current state. */
  redraft(): Promise<Plan>
}

export function signPlan({ authority, key }: Signer, plan: Plan, now = Date.now() as Millis): Statement<Plan> {
  // Mark these fields as critical, so that a daemon that does not know them rejects the plan. Ignoring them would run
  // the app on every host, or skip the pre-deploy migration, a restore or a move.
  const critical = (['placement', 'assignment', 'preDeploy', 'restores', 'moves'] as const).filter(
    field => plan[field] !== undefined,
  )
  const paths = [...critical, ...(plan.placement?.exclusive ? ['placement.exclusive'] : [])]
  const body = paths.length === 0 ? plan : markCritical(plan, ...paths)
  return sign(PLAN, authority.fleet, now, body, [key])
}

/** Signs a plan, and submits it or saves it to `options.sign`. Returns the exit code. */
export async function signAndSubmit(
  context: Context,
  signer: Signer,
  submission: Submission,
  options: SpareCopyOptions & { readonly sign?: string; readonly report?: Report | undefined },
): Promise<number> {
  const { authority } = signer
  let signed = signPlan(signer, submission.plan)
  const { signed: have, needed } = countSigned(authority, signed)
  if (options.sign !== undefined) {
    await saveStatement(options.sign, signed, { fresh: true })
    context.show({ file: options.sign, signed: have, needed }, () =>
      have < needed
        ? `${options.sign} has ${have} of ${needed} signatures; next: fleetctl rollout approve ${options.sign}`
        : `${options.sign} has enough signatures; submit it on the web page, or with: fleetctl rollout approve ${options.sign}`,
    )
    return 0
  }
  if (have < needed)
    throw new FleetError(
      'refused',
      `policy ${authority.policy.version} requires ${needed} operators' signatures on a plan; save the signed plan with --sign FILE, and have other operators run: fleetctl rollout approve FILE`,
    )
  await ensureSpareCopy(context, submission.plan, options)
  for (let attempt = 1; ; attempt++) {
    const status = await submitPlan(context, signed, submission.abort).catch(async (error: unknown) => {
      const plan = attempt < MAX_ATTEMPTS ? await redraftAfter(context, error, signed.body, submission) : undefined
      if (plan === undefined) throw error
      signed = signPlan(signer, plan)
      return undefined
    })
    if (status !== undefined) return followPlan(context, signed.body, status, options)
  }
}

/**
 * Redrafts a refused plan if another app's plan has taken its generation, or if the rollout that it supersedes has
 * completed. Returns undefined if the plan's app has changed in any other way, so that the change is not overwritten.
 */
async function redraftAfter(
  context: Context,
  error: unknown,
  plan: Plan,
  { abort, redraft }: Submission,
): Promise<Plan | undefined> {
  const { refused } = toFleetError(error).detail
  if (refused !== 'stale' && (refused !== 'conflict' || abort === undefined)) return undefined
  await wait(Math.random() * MAX_JITTER_MS, undefined, { signal: context.signal })
  const next = await redraft()
  const { generation } = await readRollout(context, { group: plan.group, app: plan.layer })
  if (next.previous !== plan.previous) return generation === abort?.body.generation ? next : undefined
  return refused === 'stale' && generation < plan.generation ? next : undefined
}
