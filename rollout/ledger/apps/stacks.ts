// Stack deploys (invariant K1). All plans of one start in a single write, so that hosts fetch every image at once and
// nothing depends on fleetctl afterwards. A step gets no permit while it waits, and goes back if another step fails.
import {
  isUndeployment,
  MAX_STACK_DEPENDENCIES,
  type Millis,
  type Plan,
  STACKS_FEATURE,
  type Statement,
  UNDEPLOY_VERSIONS,
} from '../../../protocol/index.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { activePhase, isForward, isOver } from '../rules/stages.ts'
import type { ActionOf, App, AppLedger, AppState, Reason, Refusal, StackDeploy, StackStep } from '../state/value.ts'
import { stateOf, withState } from './app.ts'
import { advance, withoutWrittenOff } from './progress.ts'
import { dependenciesOf, isUnfinished, mustRevert, stepOf, unfinishedDeploys } from './stack-state.ts'
import { start } from './start.ts'

/** How many finished deploys stay listed, for clients that still follow them. */
export const KEPT_DEPLOYS = 16
/** How many steps those may have together. The one that finished last stays in any case. */
const KEPT_STEPS = 128

export function startStack(before: AppLedger, { plans, now }: ActionOf<'start-stack'>): AppLedger | Refusal {
  const problem = problemOf(plans)
  if (problem !== undefined) return refuse('conflict', `the plans are not a whole stack deploy: ${problem}`)
  const { name, first } = plans[0]!.body.stack!
  const { stacks = [] } = before
  const earlier = stacks.find(deploy => deploy.name === name && isUnfinished(deploy))
  if (earlier !== undefined && earlier.first !== first)
    return refuse('conflict', `an earlier deploy of stack ${name} is still ${earlier.phase}; wait for it to end`)
  const deploy: StackDeploy = { name, first, phase: 'deploying', steps: plans.map(({ body }) => stepFor(body)) }
  let ledger: AppLedger = { ...before, stacks: [...stacks.filter(other => other.name !== name), deploy] }
  for (const plan of plans) {
    const started = start(ledger, { type: 'start', plan, now })
    if (isRefusal(started)) return started
    ledger = started
  }
  return ledger
}

/** Identifies who signed a plan and when, so that nobody can put a plan of their own into another's deploy. */
const signingOf = ({ clock, signers }: Statement<Plan>): string => `${clock} ${signers.toSorted()}`

function problemOf(plans: readonly Statement<Plan>[]): string | undefined {
  const [head] = plans
  const whole = head?.body.stack
  if (whole === undefined || plans.length !== whole.plans) return 'some are missing'
  let dependencies = 0
  for (const [position, plan] of plans.entries()) {
    const { body } = plan
    const { stack, generation, coordination } = body
    const isPart = stack?.name === whole.name && stack.first === whole.first && stack.plans === whole.plans
    if (!isPart || signingOf(plan) !== signingOf(head!) || generation !== whole.first + position)
      return `plan ${generation} was not signed as part of it`
    if (coordination === 'local') return `plan ${generation} uses local coordination`
    if (!body.layer.startsWith(`${whole.name}-`)) return `${body.layer} is not an app of stack ${whole.name}`
    const after = [...stack.after.healthy, ...stack.after.started]
    if (after.some(other => other >= position)) return `plan ${generation} waits for a later one`
    dependencies += after.length
  }
  return dependencies > MAX_STACK_DEPENDENCIES ? `they have over ${MAX_STACK_DEPENDENCIES} dependencies` : undefined
}

function stepFor({ layer, stack, reversible, image, previous, version }: Plan): StackStep {
  // After a purge, the earlier release would start on empty data (D1).
  const isPurge = version.endsWith(`:${UNDEPLOY_VERSIONS.purge}`)
  const keep = stack!.keep === true || !reversible || image === previous || isPurge
  return { app: layer, state: 'waiting', after: stack!.after, ...(keep && { keep }) }
}

/** Brings the unfinished stack deploys up to date with their rollouts. Runs after every action. */
export function settleStacks(before: AppLedger, now: Millis): AppLedger {
  if (unfinishedDeploys(before).length === 0) return before
  const apps = new Map(before.apps.map(app => [app.layer, app]))
  const updated = unfinishedDeploys(before).map(deploy => settled(deploy, apps))
  const finished = [...before.stacks!, ...updated].filter(deploy => !isUnfinished(deploy))
  const stacks = [...newestOf(finished), ...updated.filter(isUnfinished)]
  const hasOpened = ({ generation }: App): boolean =>
    stepOf(before, generation)?.step.state === 'waiting' && stepOf({ stacks }, generation)?.step.state === 'running'
  // A voter that does not know stacks would grant permits out of order, so it must refuse the ledger meanwhile.
  const { requires: required = [], ...rest } = before
  const requires = required
    .filter(name => name !== STACKS_FEATURE)
    .concat(stacks.some(isUnfinished) ? STACKS_FEATURE : [])
  return {
    ...rest,
    ...(requires.length > 0 && { requires }),
    // The time spent waiting does not count towards a stall.
    apps: before.apps.map(app => (hasOpened(app) ? { ...app, progressAt: now } : app)),
    stacks,
  }
}

/** Returns the finished deploys that stay listed, without the order of their steps. */
function newestOf(finished: readonly StackDeploy[]): StackDeploy[] {
  const kept = finished.slice(-KEPT_DEPLOYS)
  while (kept.length > 1 && kept.flatMap(({ steps }) => steps).length > KEPT_STEPS) kept.shift()
  const after = { healthy: [], started: [] }
  return kept.map(deploy => ({ ...deploy, steps: deploy.steps.map(step => ({ ...step, after })) }))
}

function settled(before: StackDeploy, apps: ReadonlyMap<string, App>): StackDeploy {
  const steps = before.steps.map((step, position) => {
    const app = apps.get(step.app)
    return app?.generation === before.first + position ? observed(step, app) : { ...step, isSuperseded: true as const }
  })
  const deploy = { ...before, steps }
  if (steps.every(({ state }) => state === 'done')) return { ...deploy, phase: 'done' }
  if (steps.some(({ state }) => state === 'failed')) {
    const isMoving = (app: App): boolean => !isOver(app.phase) && !isPausedByFailure(app)
    const isBusy = (step: StackStep): boolean =>
      mustRevert(step) || (step.isSuperseded !== true && isMoving(apps.get(step.app)!))
    return { ...deploy, phase: steps.some(isBusy) ? 'reverting' : 'failed' }
  }
  const mayBegin = (step: StackStep): boolean =>
    step.state === 'waiting' && dependenciesOf(deploy, step).every(({ state }) => state === 'done')
  return { ...deploy, steps: steps.map(step => (mayBegin(step) ? { ...step, state: 'running' } : step)) }
}

function observed(step: StackStep, app: App): StackStep {
  if (step.state === 'failed' || step.state === 'reverted') return step
  if (step.state === 'reverting') {
    if (!isOver(app.phase)) return step
    return { ...step, state: app.phase === 'rolled-back' || app.stopped ? 'reverted' : 'failed' }
  }
  if (app.phase === 'done') return { ...step, state: 'done' }
  return isForward(activePhase(app)) && !isPausedByFailure(app) ? step : { ...step, state: 'failed' }
}

/** Whether a rollout has failed and cannot go back. It then waits for an operator, but its stack deploy does not. */
const isPausedByFailure = ({ phase, reason }: App): boolean =>
  phase === 'paused' && reason.code !== 'operator' && reason.code !== 'stalled'

/** Applies a voter's decision about one step. */
export function moveStep(ledger: AppLedger, action: ActionOf<'stack-step'>, plan: Plan): AppLedger | Refusal {
  const found = stepOf(ledger, action.generation)
  if (found === undefined) return refuse('stale', `generation ${action.generation} is not part of a stack deploy`)
  const { deploy, step } = found
  const app = { ...stateOf(ledger, step.app), progressAt: action.now }
  const moved = (state: StackStep['state'], to: AppState): AppLedger => {
    const steps = deploy.steps.map(each => (each === step ? { ...step, state } : each))
    return {
      ...withState(ledger, to),
      stacks: ledger.stacks!.map(each => (each === deploy ? { ...each, steps } : each)),
    }
  }
  if (action.move === 'begin')
    return waitsOnlyForStarted(ledger, deploy, step)
      ? moved('running', app)
      : refuse('turn', `${step.app} is not waiting for apps that have started`)
  if (deploy.phase !== 'reverting' || !mustRevert(step)) return refuse('unchanged', `${step.app} need not go back`)
  const detail = deploy.steps.find(({ state }) => state === 'failed')!.app
  return moved('reverting', reverted(app, plan, { code: 'stack-failed', detail }))
}

/** Whether all that a step still waits for are apps that only had to start, and have. */
export function waitsOnlyForStarted(ledger: AppLedger, { phase, steps }: StackDeploy, step: StackStep): boolean {
  const isDone = (position: number): boolean => steps[position]!.state === 'done'
  const hasStarted = (position: number): boolean => {
    const { app, state } = steps[position]!
    const { permits, ok, generation } = stateOf(ledger, app)
    const isUpdating = permits.some(permit => permit.kind === 'replace' && permit.generation === generation)
    return state === 'done' || (state === 'running' && (isUpdating || ok.some(bits => bits !== 0)))
  }
  const { healthy, started } = step.after
  return phase === 'deploying' && step.state === 'waiting' && healthy.every(isDone) && started.every(hasStarted)
}

/** Applies an operator's undo to a step that is new or has not begun, which needs no image to go back to. */
export function undoStep(app: AppState, plan: Plan): AppState | Refusal | undefined {
  if (app.stopped)
    return app.reason.code === 'stack-failed'
      ? refuse('unchanged', `generation ${app.generation} was undone already`)
      : undefined
  const needsNoImage = app.step === 'waiting' || (app.step !== undefined && plan.previous === null)
  return needsNoImage ? reverted(app, plan, { code: 'stack-failed', detail: '' }) : undefined
}

/** Sends a rollout back, whether or not it is done. An app that the deploy added is stopped. */
function reverted(app: AppState, plan: Plan, reason: Reason): AppState {
  const ended = { ...app, resumeTo: null, reason }
  if (plan.previous === null) return { ...ended, ...UNPLACED, phase: 'aborted', stopped: true, target: null }
  // The target stays as it is. A rollback would lift its hold, and move hosts that have the image from an aborted rollout.
  if (app.step === 'waiting') return { ...ended, phase: 'rolled-back' }
  return advance(withoutWrittenOff({ ...ended, ...placementBefore(app, plan), phase: 'reversing' }, plan), plan)
}

const UNPLACED = { placement: null, assignment: null }

/** Takes back what a finished undeploy, or the deploy after one, did to the placement. Other changes of it stay. */
function placementBefore(app: App, plan: Plan): Partial<App> {
  const { phase, placement, assignment, undeployedFrom } = app
  if (phase !== 'done' || isAdded(app) === isUndeployment(plan.version)) return {}
  return isAdded(app)
    ? { ...UNPLACED, undeployedFrom: { placement, assignment } }
    : { ...undeployedFrom, undeployedFrom: null }
}

/** Whether an app had no release before its newest rollout, because it was new or undeployed. */
export const isAdded = ({ before, history }: App): boolean =>
  before === null || history.some(past => past.image === before.image && isUndeployment(past.version))
