// Reports a stack deploy until it ends. The deploy does not depend on this.
import { setTimeout as wait } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { FleetError, type StackDeployView, type StepView, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { flagsFor, readRollout } from '../../rollouts/find.ts'
import { follow, PAUSED, type Report, ROLLED_BACK } from '../../rollouts/follow.ts'
import { listed } from '../deploy/preflight.ts'
import { type Action, announce, appReport } from '../deploy/report.ts'
import { serviceOf } from './find.ts'
import { outcomesOf } from './outcomes.ts'

const POLL_MS = 250
/** How long to keep trying to reach a daemon that is restarting. */
const RECONNECT_FOR_MS = 60_000

/**
 * Returns the exit code: 0 if the deploy is done, 4 if a rollout is paused, and otherwise that of the rollout that
 * failed. With `isUndone`, going back is the wanted outcome.
 */
export async function followStack(
  context: Context,
  start: StackDeployView,
  actions: ReadonlyMap<string, Action> | 'undone',
): Promise<number> {
  const stop = new AbortController()
  const followers = new Map<string, Promise<unknown>>()
  let last: StackDeployView | undefined
  try {
    for await (const view of changesOf(context, start)) {
      if (context.json) context.emit(view)
      for (const [at, step] of view.steps.entries()) {
        const own = contextFor(context, view, step, stop.signal)
        const hasBegun = step.state === 'running' || step.state === 'done' || step.state === 'failed'
        if (actions !== 'undone' && hasBegun && !followers.has(step.app))
          followers.set(step.app, followStep(own, view.group, step, actions.get(step.app) ?? 'deploy'))
        const line = step.state === last?.steps[at]?.state ? undefined : lineFor(view, step, last?.steps[at])
        if (line !== undefined) announce(own, line)
      }
      last = view
      const paused = view.steps.find(step => step.paused && step.state !== 'failed')
      if (paused === undefined) continue
      await followers.get(paused.app)
      const resume = `fleetctl rollout resume ${flagsFor({ group: view.group, app: paused.app })}`
      complain(
        context,
        `stack ${view.stack} waits for ${paused.app}, whose rollout is paused; see "fleetctl status ${view.stack}", and run "${resume}" or "fleetctl rollback ${view.stack}"`,
      )
      return PAUSED
    }
    await Promise.all(followers.values())
    if (last!.phase === 'done') return 0
    return actions === 'undone'
      ? reportUndone(context, last!)
      : await reportFailure(context, last!, new Set(followers.keys()), actions)
  } catch (error) {
    if (context.signal.aborted) context.hint(`The daemons carry on; follow them with: fleetctl status ${start.stack}`)
    throw error
  } finally {
    stop.abort()
  }
}

/** Yields the deploy, and then each change until it has ended. */
async function* changesOf({ client, signal }: Context, start: StackDeployView): AsyncGenerator<StackDeployView> {
  const { stack, group, generation } = start
  let [view, heardAt] = [start, performance.now()]
  for (yield view; view.phase === 'deploying' || view.phase === 'reverting';) {
    await wait(POLL_MS, undefined, { signal })
    const answer = await client.call('GET /v1/stacks/:group', { params: { group } }).catch((error: unknown) => {
      const isAway = ['unavailable', 'timeout', 'no-quorum'].includes(toFleetError(error).code)
      if (!isAway || signal.aborted || performance.now() - heardAt > RECONNECT_FOR_MS) throw error
    })
    const next = answer?.deploys.find(deploy => deploy.generation === generation)
    // Another daemon of the context may not have heard of the deploy yet.
    const isReplaced = answer?.deploys.some(deploy => deploy.stack === stack && deploy.generation > generation)
    if (next === undefined && (isReplaced || performance.now() - heardAt > RECONNECT_FOR_MS))
      throw new FleetError('conflict', `the ledger no longer lists this deploy; see "fleetctl status ${stack}"`)
    if (next === undefined) continue
    heardAt = performance.now()
    if (!isDeepStrictEqual(next, view)) yield next
    view = next
  }
}

/** Starts each line with the service's name, and leaves JSON and hints to the stack. */
function contextFor(
  context: Context,
  { stack, steps }: StackDeployView,
  { app }: StepView,
  stop: AbortSignal,
): Context {
  const name = serviceOf(stack, app).padEnd(Math.max(...steps.map(step => serviceOf(stack, step.app).length)))
  const nothing = (): void => undefined
  const say = (text: string): void => context.say(`${name}  ${text}`)
  return {
    ...context,
    say,
    emit: nothing,
    show: nothing,
    hint: nothing,
    signal: AbortSignal.any([context.signal, stop]),
  }
}

/** Prints what the hosts do in one rollout. Never rejects, because the stack's own state gives the outcome. */
function followStep(context: Context, group: string, { app, generation }: StepView, action: Action): Promise<unknown> {
  const own = appReport(context, app, action)
  const report: Report = {
    ...own,
    conclude: (status, ...rest) => (status.cause?.code === 'stack-failed' ? undefined : own.conclude(status, ...rest)),
  }
  return follow(context, { group, app, generation, untilPaused: true, report }).catch(() => undefined)
}

function lineFor(
  { stack }: StackDeployView,
  { state, waitsFor = [] }: StepView,
  before: StepView | undefined,
): string | undefined {
  if (state === 'waiting') return `waiting for ${listed(waitsFor.map(app => serviceOf(stack, app)))}`
  return state === 'reverting' && before?.state !== 'waiting' ? 'going back' : undefined
}

const complain = ({ terminal }: Context, text: string): void =>
  void terminal.stderr.write(`${plain(`fleetctl: ${text}`)}\n`)

async function reportFailure(
  context: Context,
  deploy: StackDeployView,
  begun: ReadonlySet<string>,
  actions: ReadonlyMap<string, Action>,
): Promise<number> {
  const { stack, group, steps } = deploy
  const failed = steps.filter(({ state }) => state === 'failed').map(({ app }) => app)
  complain(context, `stack ${stack} failed at ${listed(failed.map(app => serviceOf(stack, app)))}`)
  for (const line of outcomesOf(deploy, app => begun.has(app), actions)) context.terminal.stderr.write(`${line}\n`)
  const { phase } = await readRollout(context, { group, app: failed[0]! })
  return phase === 'rolled-back' ? ROLLED_BACK : phase === 'paused' ? PAUSED : 1
}

function reportUndone(context: Context, deploy: StackDeployView): number {
  const kept = { ...deploy, steps: deploy.steps.filter(({ state }) => state === 'done') }
  for (const line of [`the deploy of stack ${deploy.stack} was undone`, ...outcomesOf(kept, () => true)])
    announce(context, line)
  if (kept.steps.length > 0) context.hint(`To take those back too, run "fleetctl rollback ${deploy.stack}" again.`)
  return 0
}
