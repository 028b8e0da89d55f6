// Starts a signed plan, and in the same ledger write aborts the rollout that the plan supersedes.
import { assertMayOrder, FleetError, type Order, type Plan, type Statement } from '../../../protocol/index.ts'
import {
  type ActionOf,
  type AppState,
  afterAbort,
  apply,
  appState,
  isRefusal,
  type LedgerValue,
  layerOf,
  newestRollout,
  type PlanRejection,
  type ProposerOutcome,
  type Refusal,
  withRules,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Images } from '../../images/index.ts'
import { groupRulesOf, type Ledger, orderAccepted } from '../../ledger/index.ts'
import { assertKeepsPreDeploy } from '../legacy/pre-deploy.ts'
import { supersedeInTwoWrites } from '../legacy/two-write-supersede.ts'
import { untilDataIsRecorded } from '../placement/recorded-data.ts'
import { OPTIONAL_READ_TIMEOUT_MS, readOrThrow } from './reports.ts'

export interface Submission {
  readonly plan: Statement<Plan>
  /** The order to abort the app's unfinished rollout. It takes effect only if the plan starts. */
  readonly abort: Statement<Order> | undefined
}

/** Validates a plan, gossips it and proposes it. The voters validate it again. */
export async function startPlan(
  node: NodeContext,
  { ledger, images }: { readonly ledger: Ledger; readonly images: Pick<Images, 'get'> },
  { plan, abort }: Submission,
  signal: AbortSignal,
): Promise<ProposerOutcome> {
  const { validator, plans, host } = ledger
  const { group, generation, layer, image, version, stack } = plan.body
  if (stack !== undefined)
    throw new FleetError(
      'bad-input',
      `plan ${generation} can start only with the rest of the deploy of stack ${stack.name}`,
    )
  // A plan with `coordination: local` can start on this host even if no voter answers.
  const value = await (validator.runsLocally(plan) && abort === undefined
    ? ledger.read(group, timeLimit(OPTIONAL_READ_TIMEOUT_MS, signal))
    : readOrThrow(ledger, group, signal))
  await yieldIfBusy()
  const rejection = validator.check(plan, value ?? undefined, value !== null)
  if (rejection !== undefined) {
    validator.logRefusal(plan, rejection)
    throw rejectionError(rejection, value)
  }
  // Store and gossip the plan first, so that it is available by the time the ledger refers to it.
  const spread = (): Promise<unknown> => {
    plans.add(plan)
    return node.directory.spread('plan', plan.bytes)
  }
  if (value === null) return spread().then(() => host.begin(plan))
  assertKeepsPreDeploy(plan.body, images.get(image)?.manifest, appState(value, layer))
  await untilDataIsRecorded(node, ledger, plan.body, signal)
  const supersedes = abort && abortAction(node, abort, plan.body, value)
  const start = { type: 'start', plan, now: wallClock(), ...(supersedes && { supersedes }) } as const
  // A device may run a local plan as soon as it hears of it, so do not gossip one that the ledger would refuse.
  const refusal = supersedes && refusalAfterAbort(node, ledger, value, start)
  if (refusal !== undefined) return { type: 'refused', refusal, value }
  await spread()
  let answer = await ledger.propose(group, start, signal)
  if (supersedes && answer.type === 'refused' && refusalAfterAbort(node, ledger, answer.value, start) === undefined)
    answer = await supersedeInTwoWrites(ledger, start, supersedes, signal)
  node.log.info(
    { group, generation, image: version, result: answer.type },
    `plan ${generation} for group ${group} was submitted`,
  )
  if (abort !== undefined && answer.type !== 'no-quorum') auditIfAborted(node, abort, appState(answer.value, layer))
  return answer
}

/** Throws unless the order aborts a rollout of the plan's app, and its signer may do that. */
function abortAction(
  { trust }: NodeContext,
  order: Statement<Order>,
  plan: Plan,
  value: LedgerValue,
): ActionOf<'abort'> {
  const { group, generation, verb, reason } = order.body
  if (verb !== 'abort' || group !== plan.group || layerOf(value, generation) !== plan.layer)
    throw new FleetError(
      'bad-input',
      `plan ${plan.generation} can only supersede a rollout of ${plan.layer} in group ${plan.group}, but it came with an order to ${verb} generation ${generation} of group ${group}`,
    )
  assertMayOrder(trust.demand(), order, plan.layer)
  const meant = { generation, wave: appState(value, plan.layer).wave }
  return { type: 'abort', reason, now: wallClock(), order: order.bytes, signedAt: order.clock, meant }
}

/** Returns the ledger's reason, if any, to refuse the plan even once the superseded rollout is aborted. */
function refusalAfterAbort(
  node: NodeContext,
  { plans }: Ledger,
  value: LedgerValue,
  start: ActionOf<'start'>,
): Refusal | undefined {
  const aborted = afterAbort(value, start.supersedes, plans.get)
  const result = apply(aborted, withRules(aborted, start, groupRulesOf(node), plans.get), plans.get)
  return isRefusal(result) ? result : undefined
}

/** The rollout may have ended by itself in the meantime, or the plan may have been refused. */
function auditIfAborted({ audit }: NodeContext, order: Statement<Order>, app: AppState): void {
  const past = app.history.find(({ generation }) => generation === order.body.generation)
  if ((past?.end ?? app).phase === 'aborted') orderAccepted(audit.note, order, 'aborted')
}

export function rejectionError({ refused, reason }: PlanRejection, value: LedgerValue | null): FleetError {
  if (value === null) return new FleetError('refused', reason, { detail: { refused } })
  const { generation, phase } = newestRollout(value)
  const conflict = refused === 'stale' || refused === 'replayed'
  return new FleetError(conflict ? 'conflict' : 'refused', reason, { detail: { generation, phase, refused } })
}
