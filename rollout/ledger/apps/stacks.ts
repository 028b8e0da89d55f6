// Stack deploys (invariant K1). All plans of one start in a single write, so that hosts fetch every image at once and
// nothing depends on fleetctl afterwards. A step gets no permit while it waits, and goes back if another step fails.
import {
  isUndeployment,
  MAX_STACK_DEPENDENCIES,
  type Millis,
  type Plan,
  STACKS_FEATURE,
  type Statement,
} from '../../../protocol/index.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { activePhase, isForward, isOver } from '../rules/stages.ts'
import type { ActionOf, App, AppLedger, AppState, Reason, Refusal, StackDeploy, StackStep } from '../state/value.ts'
import { stateOf, withState } from './app.ts'
import { advance, withoutWrittenOff } from './progress.ts'
import { dependenciesOf, isUnfinished, mustRevert, stepOf, unfinishedDeploys } from './stack-state.ts'
import { start } from './start.ts'

/** How many finished deploys stay listed, for clients that still follow them. */
export const KEPT_DEPLOYS = 4

export function startStack(before: AppLedger, { plans, now }: ActionOf<'start-stack'>): AppLedger | Refusal {
  const problem = problemOf(plans)
  if (problem !== undefined) return refuse('conflict', `the plans are not a whole stack deploy: ${problem}`)
  const { name, first } = plans[0]!.body.stack!
  const { stacks = [] } = before
  const earlier = stacks.find(deploy => deploy.name === name && isUnfinished(deploy))
  if (earlier !== undefined && earlier.first !== first)
    return refuse('conflict', `an earlier deploy of stack ${name} is still ${earlier.phase}; wait for it to end`)
  let ledger = before
  for (const plan of plans) {
    const started = start(ledger, { type: 'start', plan, now })
    if (isRefusal(started)) return started
    ledger = started
  }
  const finished = stacks.filter(deploy => !isUnfinished(deploy) && deploy.name !== name).slice(-KEPT_DEPLOYS)
  const deploy: StackDeploy = { name, first, phase: 'deploying', steps: plans.map(({ body }) => stepFor(body)) }
  return { ...ledger, stacks: [...finished, ...unfinishedDeploys(before), deploy] }
}

function problemOf(plans: readonly Statement<Plan>[]): string | undefined {
  const [head] = plans
  const whole = head?.body.stack
  if (whole === undefined || plans.length !== whole.plans) return 'some are missing'
  let dependencies = 0
  for (const [position, { body, clock }] of plans.entries()) {
    const { stack, generation, coordination } = body
    const isPart = stack?.name === whole.name && stack.first === whole.first && stack.plans === whole.plans
    if (!isPart || clock !== head!.clock || generation !== whole.first + position)
      return `plan ${generation} was not signed as part of it`
    if (coordination === 'local') return `plan ${generation} uses local coordination`
    if (!body.layer.startsWith(`${whole.name}-`)) return `${body.layer} is not an app of stack ${whole.name}`
    const after = [...stack.after.healthy, ...stack.after.started]
    if (after.some(other => other >= position)) return `plan ${generation} waits for a later one`
    dependencies += after.length
  }
  return dependencies > MAX_STACK_DEPENDENCIES ? `they have over ${MAX_STACK_DEPENDENCIES} dependencies` : undefined
}

function stepFor({ layer, stack, reversible, image, previous }: Plan): StackStep {
  const keep = stack!.keep === true || !reversible || image === previous
  return { app: layer, state: 'waiting', after: stack!.after, ...(keep && { keep }) }
}

/** Brings the unfinished stack deploys up to date with their rollouts. Runs after every action. */
export function settleStacks(before: AppLedger, now: Millis): AppLedger {
  if (unfinishedDeploys(before).length === 0) return before
  const apps = new Map(before.apps.map(app => [app.layer, app]))
  const stacks = before.stacks!.map(deploy => (isUnfinished(deploy) ? settled(deploy, apps) : deploy))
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

function settled(before: StackDeploy, apps: ReadonlyMap<string, App>): StackDeploy {
  const steps = before.steps.map((step, position) => {
    const app = apps.get(step.app)
    return app?.generation === before.first + position ? observed(step, app) : { ...step, isSuperseded: true as const }
  })
  const deploy = { ...before, steps }
  if (steps.every(({ state }) => state === 'done')) return { ...deploy, phase: 'done' }
  if (steps.some(({ state }) => state === 'failed')) {
    const isBusy = (step: StackStep): boolean =>
      mustRevert(step) || (step.isSuperseded !== true && !isOver(apps.get(step.app)!.phase))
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
  const cannotGoOn = app.phase === 'paused' && app.reason.code !== 'operator' && app.reason.code !== 'stalled'
  return isForward(activePhase(app)) && !cannotGoOn ? step : { ...step, state: 'failed' }
}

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

/** Sends a rollout back, whether or not it is done. An app that the deploy added is stopped. */
export function reverted(app: AppState, plan: Plan, reason: Reason): AppState {
  const ended = { ...app, resumeTo: null, reason }
  const unplaced = { placement: null, assignment: null }
  if (plan.previous === null) return { ...ended, ...unplaced, phase: 'aborted', stopped: true, target: null }
  const { placement, assignment, phase, history } = app
  const wasUndeployed = history.some(past => past.image === plan.previous && isUndeployment(past.version))
  const placed = isUndeployment(plan.version)
    ? { ...app.undeployedFrom, undeployedFrom: null }
    : phase === 'done' && wasUndeployed && { ...unplaced, undeployedFrom: { placement, assignment } }
  return advance(withoutWrittenOff({ ...ended, ...placed, phase: 'reversing' }, plan), plan)
}
