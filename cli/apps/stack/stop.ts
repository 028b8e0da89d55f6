// `stop` and `start`, for the name of an app or of a stack.
import type { AppView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { Signer } from '../../trust/signer.ts'
import { announce } from '../deploy/report.ts'
import { requireApp } from '../group.ts'
import { signerFor } from '../operate/operate.ts'
import { assertGroupStopsApps, prepareStart, prepareStop } from '../operate/stop.ts'
import { type Switch, stepRollout, switchApp } from '../operate/switch.ts'
import { findStack, mapApps, type NameFlags, type Stack } from './find.ts'
import { isDeployed, signerForStack } from './operate.ts'
import { dependenciesOf, orderOf } from './order.ts'
import { runSteps, stillRunningError, unfinishedDeploy } from './start.ts'

type Flags = RolloutStartOptions & NameFlags

interface Verb {
  readonly name: 'stop' | 'start'
  prepare(context: Context, signer: Signer, app: AppView): Promise<Switch | undefined>
  /** How messages put it before, afterwards, and if there is nothing to do. */
  readonly doing: string
  readonly done: string
  readonly already: string
}

const STOP: Verb = {
  name: 'stop',
  prepare: prepareStop,
  doing: 'stopping',
  done: 'is stopped',
  already: 'is already stopped',
}
const START: Verb = { name: 'start', prepare: prepareStart, doing: 'starting', done: 'runs', already: 'is not stopped' }

export const stop = (context: Context, name: string, flags: Flags): Promise<number> => run(context, STOP, name, flags)
export const start = (context: Context, name: string, flags: Flags): Promise<number> => run(context, START, name, flags)

async function run(context: Context, verb: Verb, name: string, given: Flags): Promise<number> {
  const { stack: _, ...flags } = given
  const stack = await findStack(context, name, given)
  if (stack !== undefined) return runForStack(context, verb, stack, flags)
  const app = await requireApp(context, name, flags.group)
  const { group } = app
  await assertGroupStopsApps(context, group, `${verb.name} ${name}`)
  const signer = await signerFor(context, app)
  const change = await verb.prepare(context, signer, app)
  if (change !== undefined) return switchApp(context, signer, change, flags)
  context.show({ app: name, group, changed: false }, () => plain(`${name} ${verb.already}; nothing to do`))
  return 0
}

async function runForStack(context: Context, verb: Verb, stack: Stack, flags: Flags): Promise<number> {
  const { name, group } = stack
  await assertGroupStopsApps(context, group, `${verb.name} stack ${name}`)
  const signer = await signerForStack(context, stack, flags)
  const running = await unfinishedDeploy(context, stack)
  if (running !== undefined) throw stillRunningError(running)
  const prepared = await mapApps(stack.apps.filter(isDeployed), app => verb.prepare(context, signer, app))
  const changes = prepared.filter(change => change !== undefined)
  if (changes.length === 0) {
    context.show({ stack: name, group, changed: false }, () => plain(`stack ${name} ${verb.already}; nothing to do`))
    return 0
  }
  announce(context, `${verb.doing} stack ${name} in group ${group}`)
  const code = await switchStack(context, signer, stack, changes, flags)
  if (code === 0 && !flags.detach) announce(context, `stack ${name} ${verb.done} in group ${group}`)
  return code
}

/** Rolls out switches of a stack's apps in the order of their dependencies. Returns the exit code. */
export async function switchStack(
  context: Context,
  signer: Signer,
  stack: Stack,
  changes: readonly Switch[],
  flags: RolloutStartOptions,
): Promise<number> {
  const names = changes.map(({ app }) => app.app)
  const awaitedBy = orderOf(stack.apps, names, changes[0]!.action === 'stop' ? 'down' : 'up')
  const steps = await mapApps(changes, async change => ({
    rollout: await stepRollout(context, signer, change, flags),
    after: awaitedBy(change.app.app),
    dependsOn: dependenciesOf(change.app, stack.apps),
    // Apps that share a secret must agree on its value, so they go back together.
    keep: change.action !== 'update',
  }))
  return runSteps(context, signer, stack, { steps, detach: flags.detach })
}
