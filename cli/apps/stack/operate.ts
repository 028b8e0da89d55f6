// `rollback` and `undeploy`, for the name of an app or of a stack. Those of a stack are stack deploys themselves.
import { type AppView, FleetError, isUndeployment, type StackDeployView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { warnOfIgnored } from '../../input/flag-warnings.ts'
import type { ExportOptions } from '../../rollouts/export.ts'
import { giveOrder } from '../../rollouts/order.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { needsOnlyData, reportingRestores, restoresFor } from '../data/with-data.ts'
import { listed, preflight, rosterOf } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { optionsOfLastDeploy } from '../deploy/roll-out.ts'
import * as oneApp from '../operate/operate.ts'
import { prepareRemoval } from '../operate/removal.ts'
import { prepareStart } from '../operate/stop.ts'
import { stepRollout } from '../operate/switch.ts'
import { findStack, type NameFlags, type Stack, serviceOf } from './find.ts'
import { followStack } from './follow.ts'
import { neighboursOf, orderOf } from './order.ts'
import { assertSignsAlone, runSteps, stillRunningError, unfinishedDeploy } from './start.ts'
import { type Awaited, type Step, writesData } from './steps.ts'

type Flags = ExportOptions & NameFlags

export const isDeployed = ({ target }: AppView): boolean => target !== null && !isUndeployment(target.version)

export async function signerForStack(
  context: Context,
  { name }: Stack,
  flags: Flags & { readonly to?: string },
): Promise<Signer> {
  const unusable = (['sign', 'export', 'to'] as const).find(flag => flags[flag] !== undefined)
  if (unusable !== undefined)
    throw new FleetError('bad-input', `--${unusable} cannot be used with the stack ${name}; name one of its apps`)
  const signer = await signerOf(context)
  assertSignsAlone(signer)
  return signer
}

/** Publishes the empty release that undeploys an app, and returns the step for it. */
export async function removalStep(
  context: Context,
  signer: Signer,
  app: AppView,
  { purge, ...options }: RolloutStartOptions & { readonly purge?: true },
): Promise<Step> {
  const { image, hosts } = await prepareRemoval(context, signer, app, purge === true)
  const rollout = {
    action: 'removal',
    group: app.group,
    layer: app.app,
    image,
    hosts,
    options: { ...options, minHealthy: 0 },
  } as const
  return { rollout, after: new Map(), keep: purge === true }
}

export async function undeploy(
  context: Context,
  name: string,
  given: Flags & { readonly purge?: true },
): Promise<number> {
  const { stack: _, ...flags } = given
  // With --purge, also look for undeployed apps, because their data can still be deleted.
  const stack = await findStack(context, name, given, flags.purge === true)
  if (stack === undefined) return oneApp.undeploy(context, name, flags)
  const signer = await signerForStack(context, stack, flags)
  const running = await unfinishedDeploy(context, stack)
  if (running !== undefined) throw stillRunningError(running)
  const steps: Step[] = []
  const deployed = stack.apps.filter(isDeployed)
  const awaitedBy = orderOf(
    deployed,
    deployed.map(({ app }) => app),
    'down',
  )
  for (const app of stack.apps)
    steps.push({
      ...(await removalStep(context, signer, app, flags)),
      after: awaitedBy(app.app),
      keep: true,
    })
  announce(
    context,
    `removing stack ${name} from group ${stack.group}; its data ${flags.purge ? 'is deleted' : 'stays'}`,
  )
  const code = await runSteps(context, signer, stack, { steps, detach: flags.detach })
  if (code === 0 && !flags.detach) announce(context, `stack ${name} was removed`)
  return code
}

export async function rollback(context: Context, name: string, given: Flags & oneApp.RollbackFlags): Promise<number> {
  const { stack: _, withData, ...flags } = given
  const stack = await findStack(context, name, given, true)
  if (stack === undefined) return oneApp.rollback(context, name, { ...flags, ...(withData && { withData }) })
  const signer = await signerForStack(context, stack, flags)
  const running = await unfinishedDeploy(context, stack)
  if (running !== undefined && withData) throw stillRunningError(running)
  if (running !== undefined) return undo(context, signer, running, flags)
  const last = Math.max(...stack.apps.map(app => app.stack?.lastChange?.deploy ?? 0))
  const changed = stack.apps.filter(app => app.stack?.lastChange?.deploy === last)
  const failed = stack.apps.find(app => needsOnlyData(app) && app.rollout!.generation >= last)
  if (withData && failed !== undefined)
    throw new FleetError(
      'refused',
      `the last deploy of stack ${name} failed; to restore the data from before it, run "fleetctl rollback ${failed.app} --with-data"`,
    )
  const previousOf = (app: AppView) => app.stack!.lastChange!.previous
  if (
    stack.apps.every(app => (changed.includes(app) ? previousOf(app) === null : !isDeployed(app))) ||
    changed.length === 0
  )
    throw new FleetError(
      'not-found',
      `stack ${name} has had no earlier deploy in group ${stack.group}; to remove it, run "fleetctl undeploy ${name}"`,
    )
  const returning = changed.filter(app => previousOf(app) !== null)
  const added = changed.filter(app => previousOf(app) === null && isDeployed(app))
  const returns = returning.map(app => ({ app: app.app, image: previousOf(app)!.digest }))
  const restores = withData && (await restoresFor(context, signer, stack.group, returns))
  const steps: Step[] = []
  for (const app of returning) {
    const { group, app: layer } = app
    const manifest = await oneApp.requireManifest(context, previousOf(app)!)
    const hosts = rosterOf(await preflight(context, { group, layer }, manifest))
    const scope = {
      purpose: 'rollback',
      goesBack: true,
      forceIfDenied: true,
      hosts,
      restores: restores?.get(layer),
    } as const
    const rollout = {
      action: 'rollback',
      group,
      layer,
      image: previousOf(app)!.digest,
      options: optionsOfLastDeploy(app, flags),
      ...scope,
    } as const
    // An undeploy went from the dependants to their dependencies, so its order is turned round.
    const after = neighboursOf(
      app,
      returning.filter(other => isDeployed(other) === isDeployed(app)),
      !isDeployed(app),
    )
    steps.push({ rollout, after, keep: manifest.release !== undefined && writesData(manifest.release, app) })
  }
  // If the deploy replaced apps by others, these may share a volume or a port, so the new ones stop first.
  const goFirst = returning.some(app => !isDeployed(app))
  const waitingFor = (apps: readonly AppView[]): Awaited => new Map(apps.map(({ app }) => [app, 'healthy']))
  const ordered = steps.map(step => ({ ...step, after: new Map([...step.after, ...waitingFor(goFirst ? added : [])]) }))
  for (const app of added)
    ordered.push({
      ...(await removalStep(context, signer, app, flags)),
      keep: goFirst,
      after: new Map(waitingFor(goFirst ? [] : returning)),
    })
  const all = await withStarts(context, signer, stack, ordered, flags)
  const names = (apps: readonly AppView[]): string => listed(apps.map(({ app }) => serviceOf(name, app)))
  const changes = [
    ...(returning.length > 0 ? [names(returning)] : []),
    ...(added.length > 0 ? [`removing ${names(added)}`] : []),
  ]
  announce(context, `rolling back the last deploy of stack ${name}: ${changes.join('; ')}`)
  const run = (): Promise<number> => runSteps(context, signer, stack, { steps: all, detach: flags.detach })
  const code = await (withData ? reportingRestores(context, stack.group, run) : run())
  if (code === 0 && !flags.detach) announce(context, `stack ${name} was rolled back`)
  return code
}

/** Like a deploy, a rollback leaves the whole stack running, since the apps that it brings back may need the others. */
async function withStarts(
  context: Context,
  signer: Signer,
  { apps }: Stack,
  steps: readonly Step[],
  flags: Flags,
): Promise<readonly Step[]> {
  if (!apps.some(({ stopped }) => stopped)) return steps
  const all = [...steps]
  for (const app of apps.filter(({ app, stopped }) => stopped && !steps.some(({ rollout }) => rollout.layer === app))) {
    const rollout = await stepRollout(context, signer, (await prepareStart(context, signer, app))!, flags)
    all.push({ rollout, after: new Map(), keep: true })
  }
  const running = all.flatMap(({ rollout }) => (rollout.action === 'removal' ? [] : rollout.layer))
  const awaitedBy = orderOf(apps, running, 'up')
  return all.map(step => {
    const { layer } = step.rollout
    return running.includes(layer) ? { ...step, after: new Map([...step.after, ...awaitedBy(layer)]) } : step
  })
}

/** Undoes the unfinished rollouts of a deploy. The voters then treat it as failed, and send the rest back. */
async function undo(context: Context, signer: Signer, deploy: StackDeployView, flags: Flags): Promise<number> {
  const { stack, group, steps } = deploy
  warnOfIgnored(
    context,
    flags,
    ['maxUnavailable', 'minHealthy', 'deadline', 'force'],
    'when undoing a deploy that is still in progress',
  )
  announce(context, `undoing the unfinished deploy of stack ${stack}`)
  const unfinished = steps.filter(({ state, paused }) => state === 'running' || paused)
  for (const { generation } of unfinished.length > 0
    ? unfinished
    : steps.filter(({ state }) => state === 'waiting').slice(0, 1))
    await giveOrder(context, { group, generation, verb: 'undo', reason: flags.reason ?? '' }, signer)
  return flags.detach
    ? 0
    : followStack(context, (await unfinishedDeploy(context, { name: stack, group })) ?? deploy, 'undone')
}
