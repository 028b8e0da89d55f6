// Prepares and starts the local plan that `--export` writes to a bundle.
import { dirname, relative, resolve } from 'node:path'
import {
  type AppView,
  type Digest,
  FleetError,
  type Manifest,
  secretsOf,
  secretTitle,
  settings,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { assertCanExport, cannotExport, writeBundle } from '../../rollouts/export.ts'
import { DEVICE_EXPIRY_MS } from '../../rollouts/plan/compose.ts'
import type { PlanScope, RolloutStartOptions } from '../../rollouts/start.ts'
import type { Signer } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp } from '../group.ts'
import { requireCurrentDaemon } from '../legacy/old-daemon.ts'
import { areDevices, isOffline } from './devices.ts'
import type { Facts } from './facts.ts'
import { type Host, listed, takingPart, warn } from './preflight.ts'
import { digestOf } from './release.ts'
import { isUnderWay, rollOut } from './roll-out.ts'
import { rolloutToSupersede } from './supersede.ts'

/** The settings that only the group's voters can enforce. */
const SHARED = ['strategy', 'canary', 'waves', 'soak', 'maxUnavailable', 'maxPerZone', 'orderBy'] as const

/**
 * Throws if the bundle cannot be exported. Called before deploying, so that the command fails before it has changed
 * anything.
 */
export async function assertExportable(
  context: Context,
  signer: Signer,
  file: DeployFile,
  output: string,
  options: RolloutStartOptions,
): Promise<void> {
  await requireCurrentDaemon(context, '--export')
  await assertCanExport(context, signer, output, options)
  if (file.placement !== undefined)
    throw cannotExport(
      output,
      `${file.path} has a placement, but replicas cannot be assigned to offline devices; remove "placement" and choose the devices with rollout.select`,
    )
  if (!relative(resolve(dirname(file.path), file.source), resolve(output)).startsWith('..'))
    warn(
      context,
      `${output} is inside the source directory, so the next release will contain the bundle unless you list it under "exclude"`,
    )
}

/**
 * Chooses the rollout options for `--export`. Uses `coordination: local`, where each device updates on its own, unless
 * the hosts must share a limit on how many are down. The exported bundle can then carry the same plan that the online
 * devices follow.
 */
export const optionsForExport = (asked: RolloutStartOptions, hosts: readonly Host[]): RolloutStartOptions =>
  goesLocal(asked, hosts) ? localOptions(asked) : asked

function goesLocal(asked: RolloutStartOptions, hosts: readonly Host[]): boolean {
  const sharesBudget = asked.coordination === 'group' || SHARED.some(name => asked[name] !== undefined)
  return asked.coordination === 'local' || (areDevices(hosts) && !sharesBudget)
}

/** Returns the reason, if any, why a release for these hosts cannot be exported. */
export function exportRefusal(
  asked: RolloutStartOptions,
  hosts: readonly Host[],
  isDeployed: boolean,
): FleetError | undefined {
  if (goesLocal(asked, hosts)) return undefined
  if (!hosts.some(({ intermittent }) => intermittent))
    return new FleetError(
      'refused',
      '--export is for hosts that are often offline (class intermittent), but this app has no such hosts; if the group has only one host, set rollout.coordination to local to export anyway',
    )
  if (asked.detach !== true || isDeployed) return undefined
  return new FleetError(
    'bad-input',
    '--export cannot be used with --detach when the hosts share a max-unavailable budget: fleetctl must wait for the rollout to finish before it writes the bundle',
  )
}

/**
 * A local plan cannot run a pre-deploy command, so a release that has one must complete an ordinary rollout before it
 * is exported. Returns an error if that rollout would be skipped, or would have to wait for an offline device.
 */
export function preDeployRefusal(
  { app, manifest, release }: Facts,
  hosts: readonly Host[],
  rolloutOptions: RolloutStartOptions,
): FleetError | undefined {
  if (!settings.hasPreDeploy(release.run) || app?.target?.digest === digestOf(manifest)) return undefined
  const areAllOffline = takingPart(hosts).some(({ leftOut }) => leftOut === 'down' || leftOut === 'out-of-range')
  if (!areAllOffline && rolloutOptions.coordination !== 'local') return undefined
  const why = areAllOffline ? 'no host of the app is online' : 'it cannot run with local coordination'
  return new FleetError(
    'refused',
    `cannot export ${release.layer}: its preDeploy command must run first, but ${why}; deploy without --export, and export once that rollout has finished`,
  )
}

const localOptions = (asked: RolloutStartOptions): RolloutStartOptions => ({
  expires: DEVICE_EXPIRY_MS,
  ...Object.fromEntries(Object.entries(asked).filter(([name]) => !SHARED.some(each => each === name))),
  coordination: 'local',
})

/** Returns the expiry time of the app's locally coordinated plan for `image`, if devices can still start that plan. */
function expiryOf(app: AppView | undefined, image: Digest): number | undefined {
  const rollout = app?.rollout
  const isOpen = rollout?.image.digest === image && (rollout.phase === 'rolling' || rollout.phase === 'soaking')
  return isOpen && rollout.expires !== undefined && rollout.expires > Date.now() ? rollout.expires : undefined
}

/** A release that has been rolled out, or is being rolled out. */
export interface Exported extends Pick<PlanScope, 'purpose'> {
  readonly group: string
  readonly layer: string
  readonly manifest: Manifest
  readonly hosts: readonly Host[]
  readonly rolloutOptions: RolloutStartOptions
  /** When the release's plan expires, if the caller has just started it with `coordination: local`. */
  readonly expires?: number | undefined
}

/**
 * Writes the release and its plan to a bundle file. First starts a plan with `coordination: local` if the release has
 * none in progress. Returns the exit code.
 */
export async function exportRelease(
  context: Context,
  signer: Signer,
  exported: Exported,
  output: string,
): Promise<number> {
  const { group, layer, manifest } = exported
  const image = digestOf(manifest)
  const app = await findApp(context, layer, group)
  const expires = exported.expires ?? expiryOf(app, image) ?? (await startLocalPlan(context, signer, exported, app))
  await writeBundle(context, image, output, expires)
  const secrets = Object.keys(manifest.release === undefined ? {} : secretsOf(manifest.release)).map(secretTitle)
  if (secrets.length > 0)
    warn(
      context,
      `the bundle holds no secrets; a device that has not yet received ${secrets.join(', ')} keeps its old release until it can fetch the secrets from a host of group ${group}`,
    )
  return 0
}

/** Starts a locally coordinated plan for the release, and returns the plan's expiry time. */
async function startLocalPlan(
  context: Context,
  signer: Signer,
  { group, layer, manifest, hosts, rolloutOptions, purpose }: Exported,
  app: AppView | undefined,
): Promise<number> {
  const image = digestOf(manifest)
  const waiting = (app?.hosts ?? []).filter(
    ({ digest, reachable, lastSeen, standing }) =>
      digest !== image && reachable && lastSeen === undefined && standing?.state !== 'unselected',
  )
  if (rolloutOptions.coordination !== 'local' && isUnderWay(app?.rollout ?? null) && waiting.length > 0)
    throw new FleetError(
      'conflict',
      `no bundle was written: a rollout is in progress, and exporting now would update ${listed(waiting.map(({ name }) => name))} without the max-unavailable limit; run the command with --export again once the rollout has updated them`,
    )
  const devices = hosts.filter(({ intermittent }) => intermittent).map(({ node }) => node)
  const isMixed = devices.length > 0 && !areDevices(hosts)
  // The devices that are online have just been restarted.
  const offline = purpose === 'restart' ? (app?.hosts.filter(isOffline) ?? []) : []
  const missed = devices.filter(device => offline.some(({ node }) => node === device))
  // If the release has already completed a rollout, lift the failure limit. Otherwise one failing device could put a
  // working release on the group's deny list.
  const limit = app?.target?.digest === image ? { maxFailed: hosts.length + 1 } : {}
  const isRemoval = manifest.release?.undeploy !== undefined
  const options = {
    ...localOptions(rolloutOptions),
    ...limit,
    ...(isRemoval && { minHealthy: 0 }),
    detach: true,
    copy: false,
  } as const
  const expires = Date.now() + options.expires!
  await rollOut(context, signer, {
    action: 'local plan',
    group,
    layer,
    image,
    options,
    onFailure: 'stop',
    ...(purpose && { purpose, forceIfDenied: true }),
    ...((isMixed || purpose === 'restart') && { hosts: missed.length > 0 ? missed : devices, rosterOnly: true }),
    superseded: await rolloutToSupersede(context, signer, options, { app, hosts }),
  })
  return expires
}
