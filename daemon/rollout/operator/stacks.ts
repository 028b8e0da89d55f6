// Starts stack deploys, and describes them for the API.
import {
  capabilitiesOfVoters,
  FleetError,
  MAX_STACK_PLAN_BYTES,
  type Plan,
  type StackDeployView,
  type Statement,
  type StepView,
} from '../../../protocol/index.ts'
import {
  apply,
  appState,
  asAppLedger,
  isRefusal,
  type LedgerValue,
  newestRollout,
  type StackDeploy,
  withRules,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Images } from '../../images/index.ts'
import { assertPerApp, groupRulesOf, type Ledger, refusalError } from '../../ledger/index.ts'
import { assertKeepsPreDeploy } from '../legacy/pre-deploy.ts'
import { untilDataIsRecorded } from '../placement/recorded-data.ts'
import { readOrThrow } from './reports.ts'
import { rejectionError } from './submit.ts'

/** Throws `refused` if the group's voters or its ledger are too old for stack deploys. */
export function assertDeploysStacks({ directory }: Pick<NodeContext, 'directory'>, value: LedgerValue): void {
  const old = capabilitiesOfVoters(value.voters, directory).lacking('deploysStacks')
  if (old.length > 0)
    throw new FleetError(
      'refused',
      `deploying a stack needs a newer fleetd on ${old.map(voter => directory.find(voter)?.name).join(', ')}, among the voters of group ${value.group}; upgrade those hosts first`,
    )
  assertPerApp('deploying a stack', value, directory.all())
}

/** Validates the plans of a stack deploy, gossips them and proposes them as one action. */
export async function startStack(
  node: NodeContext,
  { ledger, images }: { readonly ledger: Ledger; readonly images: Pick<Images, 'get'> },
  plans: readonly Statement<Plan>[],
  signal: AbortSignal,
): Promise<StackDeployView> {
  const { group, generation: first, stack } = plans[0]!.body
  if (plans.reduce((sum, { bytes }) => sum + bytes.byteLength, 0) > MAX_STACK_PLAN_BYTES)
    throw new FleetError('too-large', "the stack's plans list too many hosts; give its services a placement")
  const value = await readOrThrow(ledger, group, signal)
  const begun = (known: LedgerValue): StackDeployView | undefined =>
    appState(known, plans[0]!.body.layer).history.some(({ plan }) => plan === plans[0]!.id)
      ? stackViewsOf(known).find(({ generation }) => generation === first)
      : undefined
  // A client that lost the answer submits the same plans again.
  const earlier = begun(value)
  if (earlier !== undefined) return earlier
  assertDeploysStacks(node, value)
  for (const [position, plan] of plans.entries()) {
    const rejection = ledger.validator.check(plan, { ...value, generation: value.generation + position }, true)
    if (rejection !== undefined) {
      ledger.validator.logRefusal(plan, rejection)
      throw rejectionError(rejection, value)
    }
    assertKeepsPreDeploy(plan.body, images.get(plan.body.image)?.manifest, appState(value, plan.body.layer))
    await untilDataIsRecorded(node, ledger, plan.body, signal)
  }
  const what = `the deploy of stack ${stack?.name ?? '(none)'} to group ${group}`
  const action = { type: 'start-stack', plans, now: wallClock() } as const
  // Plans that were gossiped keep their images from being deleted, so none is sent that the ledger would refuse.
  const trial = apply(value, withRules(value, action, groupRulesOf(node), ledger.plans.get), ledger.plans.get)
  if (isRefusal(trial)) throw refusalError(what, trial, newestRollout(value))
  for (const plan of plans) {
    ledger.plans.add(plan)
    await node.directory.spread('plan', plan.bytes)
  }
  const answer = await ledger.propose(group, action, signal)
  node.log.info({ group, generation: first, result: answer.type }, `${what} was submitted`)
  if (answer.type === 'no-quorum')
    throw new FleetError('no-quorum', `${what}: ${answer.reason}`, { detail: { proposed: true } })
  const view = begun(answer.value)
  if (view !== undefined || answer.type === 'committed') return view!
  throw refusalError(what, answer.refusal, newestRollout(answer.value))
}

export const stackViewsOf = (value: LedgerValue): StackDeployView[] =>
  (asAppLedger(value).stacks ?? []).map(deploy => viewOf(value, deploy))

function viewOf(value: LedgerValue, { name, first, phase, steps }: StackDeploy): StackDeployView {
  const views = steps.map(({ app, state }, position): StepView => {
    const generation = first + position
    const current = appState(value, app)
    const waitsFor = state === 'waiting' ? current.waitsFor : undefined
    const rollout = current.generation === generation ? current : undefined
    return {
      app,
      generation,
      state,
      version: current.history.find(past => past.generation === generation)?.version ?? null,
      ...(waitsFor && { waitsFor }),
      ...(rollout?.stopped && { stopped: true }),
      ...(rollout?.terms && rollout.terms.image === rollout.before?.image && { sameRelease: true }),
      ...(rollout?.phase === 'paused' && { paused: true }),
    }
  })
  return { stack: name, group: value.group, generation: first, phase, steps: views }
}
