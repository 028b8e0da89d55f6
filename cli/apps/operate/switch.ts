// Stops an app, starts it, or gives it new secrets. Each is a rollout of the same program with other settings.
import { type AppView, budgetOf, FleetError, isPinned, stoppedIn } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plural } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { Signer } from '../../trust/signer.ts'
import { type Host, preflight, rosterOf, takingPart } from '../deploy/preflight.ts'
import { digestOf, labelOf } from '../deploy/release.ts'
import { announce } from '../deploy/report.ts'
import { optionsOfLastDeploy, type Rollout, rollOut } from '../deploy/roll-out.ts'
import { settledTarget } from '../group.ts'
import { carryOut } from './carry-out.ts'
import { type ReleaseManifest, withoutStop } from './derive.ts'
import { requireManifest } from './operate.ts'

/** An app, and the published release that it is to have. */
export interface Switch {
  readonly action: 'stop' | 'start' | 'update'
  readonly app: AppView
  readonly manifest: ReleaseManifest
}

const DOING = { stop: 'stopping', start: 'starting', update: 'applying new secrets to' } as const

/** Returns the app's current release. Throws `refused` if it has none. */
export async function requireRelease(context: Context, app: AppView, verb: string): Promise<ReleaseManifest> {
  const refusal = (why: string): FleetError => new FleetError('refused', `cannot ${verb} ${app.app}: ${why}`)
  const target = settledTarget(app)
  if (target === null)
    throw refusal(`no rollout of it has completed in group ${app.group}; see "fleetctl status ${app.app}"`)
  const { release, ...manifest } = await requireManifest(context, target)
  if (release === undefined) throw refusal("its settings are in its hosts' configuration, and not in a release")
  if (release.undeploy !== undefined) throw refusal('it was undeployed; run "fleetctl deploy" or "fleetctl rollback"')
  return { ...manifest, release }
}

/** Rolls out a switch of one app. Returns the exit code. */
export async function switchApp(
  context: Context,
  signer: Signer,
  change: Switch,
  flags: RolloutStartOptions,
): Promise<number> {
  const { action, app, manifest } = change
  const hosts = await hostsFor(context, change, flags)
  return carryOut(context, { app, signer, flags, manifest, hosts, purpose: 'restart' }, async options => {
    const count = plural((options.coordination === 'local' ? hosts : takingPart(hosts)).length || hosts.length, 'host')
    announce(context, `${DOING[action]} ${labelOf(withoutStop(manifest))} on ${count} of group ${app.group}`)
    return rollOut(context, signer, await rolloutOf(context, signer, change, hosts, options))
  })
}

/** Returns the rollout of a switch that is one step of a stack's. */
export async function stepRollout(
  context: Context,
  signer: Signer,
  change: Switch,
  flags: RolloutStartOptions,
): Promise<Rollout> {
  const hosts = await hostsFor(context, change, flags)
  return rolloutOf(context, signer, change, hosts, optionsOfLastDeploy(change.app, flags))
}

/**
 * A start asks for the app's placement again, to check the memory and ports that other apps may have taken, and to
 * replace hosts that have left. A pinned app stays where it is.
 */
const placementFor = ({ action, app }: Switch): Pick<Rollout, 'placement'> =>
  action === 'start' && !isPinned(app.placement) ? { placement: app.placement ?? null } : {}

function hostsFor(context: Context, change: Switch, { allowDataLoss }: RolloutStartOptions): Promise<readonly Host[]> {
  const { app, manifest } = change
  return preflight(context, { group: app.group, layer: app.app, allowDataLoss, ...placementFor(change) }, manifest)
}

async function rolloutOf(
  context: Context,
  signer: Signer,
  change: Switch,
  hosts: readonly Host[],
  options: RolloutStartOptions,
): Promise<Rollout> {
  const { action, app, manifest } = change
  const isLocal = options.coordination === 'local'
  const runsNothing = stoppedIn(manifest) !== undefined
  const takesTurns = action === 'update' && !runsNothing
  const paced = isLocal || takesTurns ? options : await allAtOnce(context, signer, app, hosts.length, options)
  return {
    action,
    group: app.group,
    layer: app.app,
    image: digestOf(manifest),
    basedOn: settledTarget(app)?.digest,
    // As in a restart, no preDeploy command runs, and the settings of the last deploy stay in force afterwards.
    purpose: 'restart',
    forceIfDenied: true,
    hosts: isLocal ? undefined : rosterOf(hosts),
    ...placementFor(change),
    options: { ...paced, ...(runsNothing && { minHealthy: 0 }) },
  }
}

/** No host has to keep serving, and the members of a cluster may become healthy only together. */
async function allAtOnce(
  { client }: Context,
  { authority }: Signer,
  { group }: AppView,
  hosts: number,
  { maxUnavailable: _, maxPerZone: _perZone, orderBy: _order, ...options }: RolloutStartOptions,
): Promise<RolloutStartOptions> {
  const { members } = await client.call('GET /v1/members')
  const size = members.filter(member => member.group === group && member.status !== 'left').length
  const allowed = budgetOf(authority.policy, group, size) ?? hosts
  return allowed < hosts ? { ...options, maxUnavailable: allowed } : { ...options, strategy: 'at-once' }
}
