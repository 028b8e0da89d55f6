import { FleetError, LIMITS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain, plural } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { listed, preflight } from '../deploy/preflight.ts'
import { isUnderWay, optionsOfLastDeploy, rollOut } from '../deploy/roll-out.ts'
import { requireApp, settledTarget } from '../group.ts'
import { USE_PLACEMENT } from '../status/misplaced.ts'
import { requireManifest, signerFor } from './operate.ts'
import { hostsThatStop, isPlacedAs, placementLine, placementOf, placementToSend } from './placement.ts'

/** Rolls out the app's current release with a new replica count. Replicas that remain restart only if tainted. */
export async function scale(
  context: Context,
  name: string,
  count: string,
  { dryRun, ...flags }: RolloutStartOptions,
): Promise<number> {
  const replicas = parseReplicas(name, count)
  const app = await requireApp(context, name, flags.group)
  const { group } = app
  const target = settledTarget(app)
  const refusal = (why: string): FleetError => new FleetError('refused', `cannot scale ${name}: ${why}`)
  if (target === null) throw refusal(`no rollout of the app has completed in group ${group}; deploy it first`)
  const manifest = await requireManifest(context, target)
  const { release } = manifest
  if (release === undefined || release.undeploy !== undefined)
    throw refusal('the app has no deployed release; see "fleetctl deploy --help"')
  if (Object.keys(release.select).length > 0)
    throw refusal(`its release selects hosts with rollout.select; ${USE_PLACEMENT}`)
  if (app.pace?.coordination === 'local')
    throw refusal(
      'it uses local coordination, where each host updates by itself and no replicas are assigned; choose its hosts with rollout.select, or first deploy it with rollout.coordination set to group',
    )
  const wanted = { ...(app.placement ?? placementOf({}, release, app)), replicas }
  const placement = await placementToSend(context, wanted)
  const summary = { app: name, group, image: target, placement }
  const amount = plural(replicas, 'replica')
  if (isPlacedAs(app, placement) && !isUnderWay(app.rollout)) {
    context.show({ ...summary, changed: false }, () => `${name} already has ${amount} in group ${group}; nothing to do`)
    return 0
  }
  const signer = dryRun === true ? undefined : await signerFor(context, app)
  const hosts = await preflight(
    context,
    { group, layer: name, placement, allowDataLoss: flags.allowDataLoss },
    manifest,
  )
  const names = hosts.map(host => host.name)
  const stopping = hostsThatStop(app, hosts)
  context.show({ ...summary, changed: true, hosts: names, stopping }, () =>
    [
      `${dryRun ? 'would scale' : 'scaling'} ${name} to ${amount} in group ${group}: ${listed(names)}`,
      placementLine(wanted, release),
      ...(dryRun && stopping.length > 0 ? [`stops on: ${listed(stopping)}`] : []),
    ]
      .map(plain)
      .join('\n'),
  )
  if (signer === undefined) return 0
  if (replicas !== app.placement?.replicas)
    context.hint(`The next deploy resets this change; to keep ${amount}, set placement.replicas in deploy.yaml.`)
  // Cap max-unavailable so that one replica keeps serving at the new host count. Later rollouts reuse this limit.
  const options = optionsOfLastDeploy({ pace: app.pace, hosts }, flags)
  return rollOut(context, signer, {
    action: 'scaling',
    group,
    layer: name,
    image: target.digest,
    basedOn: target.digest,
    placement,
    ...(app.placement === undefined && { defaultFailover: true }),
    forceIfDenied: true,
    options,
  })
}

function parseReplicas(app: string, text: string): number {
  const count = /^\d+$/.test(text) ? Number(text) : Number.NaN
  if (count >= 1 && count <= LIMITS.replicas) return count
  const remedy = count === 0 ? `; to stop the app, run "fleetctl stop ${app}"` : ''
  throw new FleetError(
    'bad-input',
    `expected a number of replicas from 1 to ${LIMITS.replicas}, not "${text}"${remedy}`,
  )
}
