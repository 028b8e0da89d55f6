import { FleetError, parseWindow, UNDEPLOY_VERSIONS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { warnOfIgnored } from '../../input/flag-warnings.ts'
import { plural } from '../../output/text.ts'
import { follow } from '../../rollouts/follow.ts'
import { requireQuorum } from '../../rollouts/quorum-watch.ts'
import type { RolloutStartOptions as PlanOptions } from '../../rollouts/start.ts'
import { assertMayDeploy } from '../../trust/authority.ts'
import { signerOf } from '../../trust/signer.ts'
import { type DeployFile, readDeployFile } from '../file/file.ts'
import { throwWithRolloutKeys } from '../file/rollout-keys.ts'
import { refreshSchema } from '../file/schema-file.ts'
import { withSource } from '../file/source.ts'
import { findApp } from '../group.ts'
import { writeDeployFile } from '../init/init.ts'
import { deployedEarlier } from '../legacy/earlier-release.ts'
import { requireCurrentDaemon } from '../legacy/old-daemon.ts'
import { isPlacedAs, placementOf, placementToSend, selectorLabel } from '../operate/placement.ts'
import { leftRunning, USE_PLACEMENT } from '../status/misplaced.ts'
import {
  type Candidate,
  candidateOf,
  type Deployment,
  deployerKeyOf,
  placementLines,
  releaseOf,
  summaryOf,
} from './candidate.ts'
import { groupFor } from './destination.ts'
import { areDevicesWithSomeOffline, rolloutToSupersede } from './devices.ts'
import { droppedVolumes } from './dropped-volumes.ts'
import { showPlan } from './dry-run.ts'
import { assertExportable, assertPreDeployCanRun, exportRelease, paceForExport } from './export.ts'
import { preflight, rosterOf, takingPart, warn } from './preflight.ts'
import { digestOf, labelOf, publish } from './release.ts'
import { announce, appReport } from './report.ts'
import { isUnderWay, rollOut } from './roll-out.ts'
import { warnOfSharedServices } from './shared-services.ts'
import { makesItsOwnCopy } from './sole-host.ts'
import { warnIfUnchecked } from './unchecked.ts'
import { assertVersionFree, namesakesOf } from './versions.ts'

interface Options
  extends Pick<PlanOptions, 'group' | 'dryRun' | 'detach' | 'force' | 'sign' | 'reason' | 'allowDataLoss'> {
  readonly version?: string
  readonly env?: string
  readonly init?: true
  readonly schema?: true
  /** Also write a bundle for offline devices to this file. */
  readonly export?: string
}

export async function deploy(context: Context, place: string | undefined, options: Options): Promise<number> {
  if (options.init || options.schema) {
    const cause = options.init ? 'with --init' : 'with --schema'
    warnOfIgnored(context, options, ['version', 'env', 'dryRun', 'force', 'reason', 'sign', 'export'], cause)
    return options.init ? writeDeployFile(context, place ?? '.', options.group) : refreshSchema(context, place ?? '.')
  }
  const file = await readDeployFile(place ?? '.', options.env)
  for (const warning of file.warnings) warn(context, warning)
  const { name, layer } = file
  const { version, group: _group, env: _env, init: _init, export: output, dryRun, ...flags } = options
  if (Object.values<string | undefined>(UNDEPLOY_VERSIONS).includes(version))
    throw new FleetError('bad-input', `--version ${version} is reserved for "fleetctl undeploy"; choose another`)
  if (dryRun === true) warnOfIgnored(context, options, ['export'], 'with --dry-run')
  const asked: PlanOptions = { ...paceIn(file), ...flags }
  const group = await groupFor(context, file, options.group)
  const signer = dryRun === true ? undefined : await signerOf(context)
  if (signer !== undefined)
    assertMayDeploy(
      signer.authority,
      signer.key.publicKey,
      { app: name, layer, group, secrets: file.run.secrets },
      context.keyFile,
    )
  if (signer !== undefined && output !== undefined) await assertExportable(context, signer, file, output, asked)
  await requireQuorum(context, group)
  if (file.preDeploy !== undefined) await requireCurrentDaemon(context, 'preDeploy')
  const release = await releaseOf(context, file, group)
  const defaultFailover = file.placement && file.placement.failover === undefined
  // An undeployed app's data counts too.
  const stored = defaultFailover ? await findApp(context, layer, group, true) : undefined
  const placement = await placementToSend(context, file.placement ? placementOf(file.placement, release, stored) : null)

  const prepared = await withSource(context, file, { group, uploadsEarly: signer !== undefined }, async measured => {
    const built = await candidateOf(context, { name, version, group, release, placement, measured })
    const namesakes = await namesakesOf(context, built)
    const candidate = { ...built, ...(await deployedEarlier(context, file, built.manifest, namesakes)) }
    const done = await withoutRollout(context, candidate, options)
    if (done === undefined) assertVersionFree(candidate, namesakes)
    await warnOfLeftRunning(context, candidate)
    for (const warning of droppedVolumes(candidate.running?.release, release)) warn(context, warning)
    await warnOfSharedServices(context, group, Object.keys(file.run.services))
    if (done !== undefined && (done !== 0 || output === undefined)) return done
    const scope = {
      group,
      layer,
      placement,
      allowDataLoss: flags.allowDataLoss,
      deployer: await deployerKeyOf(context),
    }
    const hosts = await preflight(context, scope, candidate.manifest)
    if (hosts.length === 0)
      throw new FleetError(
        'refused',
        `${file.path}: ${selectorLabel(placement)} matches no host of group ${group}; see "fleetctl members"`,
      )
    await warnIfUnchecked(context, file, measured)
    if (signer === undefined) return done ?? showPlan(context, candidate, hosts)
    const pace = output === undefined ? asked : paceForExport(asked, hosts, done === 0)
    if (output !== undefined && done === undefined) assertPreDeployCanRun({ candidate, hosts, pace })
    await publish(context, signer, candidate.measured, candidate.manifest)
    return { signer, candidate, hosts, pace, isDeployed: done === 0 }
  })
  if (typeof prepared === 'number') return prepared
  const code = prepared.isDeployed ? 0 : await start(context, prepared, defaultFailover).catch(throwWithRolloutKeys)
  if (code !== 0 || output === undefined) return code
  return exportRelease(context, { ...prepared, group, layer, manifest: prepared.candidate.manifest }, output)
}

async function start(context: Context, deployment: Deployment, defaultFailover?: boolean): Promise<number> {
  const { signer, candidate, hosts, pace } = deployment
  const { app, group, manifest, release, placement } = candidate
  // With `coordination: local`, each device updates independently. Count offline devices too, because they may receive
  // the plan later in an exported bundle file.
  const isLocal = pace.coordination === 'local'
  context.show(
    summaryOf(candidate, true),
    () =>
      `${pace.sign === undefined ? 'deploying' : 'planning to deploy'} ${labelOf(manifest)} to ${plural((isLocal ? hosts : takingPart(hosts)).length, 'host')} of group ${group}`,
  )
  for (const line of placementLines(candidate)) announce(context, line)
  if (pace.coordination === undefined && placement == null && areDevicesWithSomeOffline(hosts))
    warn(
      context,
      'a device that goes offline during its update blocks the rollout to the other devices; to let each device update independently, set rollout.coordination to local',
    )
  return rollOut(context, signer, {
    action: 'deploy',
    group,
    layer: release.layer,
    image: digestOf(manifest),
    hosts: isLocal ? undefined : rosterOf(hosts),
    supersedes: await rolloutToSupersede(context, app, hosts),
    placement,
    defaultFailover,
    onFailure: 'stop',
    options: (await makesItsOwnCopy(context, deployment)) ? { ...pace, copy: false } : pace,
  })
}

async function warnOfLeftRunning(context: Context, { app, release }: Candidate): Promise<void> {
  const text = app && (await leftRunning(context, app, release))
  if (text !== undefined) warn(context, `${text}; to stop the app on those hosts, ${USE_PLACEMENT}`)
}

/** Returns the plan options from the `rollout` section. `select` is omitted, because it is stored in the release. */
function paceIn({ rollout: { select: _, ...pace } }: DeployFile): PlanOptions {
  for (const window of pace.window ?? []) parseWindow(window)
  return Object.fromEntries(Object.entries(pace).filter(([, value]) => value !== undefined))
}

/**
 * Handles a release that is already deployed or being rolled out, and returns the exit code. Returns undefined if a new
 * rollout is needed.
 */
async function withoutRollout(
  context: Context,
  candidate: Candidate,
  { dryRun, detach }: Options,
): Promise<number | undefined> {
  const { app, group, manifest, placement } = candidate
  const digest = digestOf(manifest)
  if (app === undefined) return undefined
  if (isUnderWay(app.rollout)) {
    if (app.rollout.image.digest !== digest || app.rollout.phase === 'paused') return undefined
    if (app.rollout.expires !== undefined && app.rollout.expires < Date.now()) return undefined
    context.show(
      summaryOf(candidate, false),
      () => `${labelOf(manifest)} is already being rolled out to group ${group}`,
    )
    if (dryRun === true || detach === true) {
      if (!isPlacedAs(app, placement))
        warn(
          context,
          'the rollout in progress keeps the placement that it started with; to change the placement, deploy again when it ends',
        )
      return 0
    }
    const report = appReport(context, app.app, 'deploy')
    const code = await follow(context, {
      group,
      app: app.app,
      generation: app.rollout.generation,
      untilPaused: true,
      report,
    })
    const after = code === 0 ? await findApp(context, app.app, group) : undefined
    return after === undefined || isPlacedAs(after, placement) ? code : undefined
  }
  if (!isPlacedAs(app, placement)) return undefined
  const present = app.hosts.filter(({ reachable, standing }) => reachable && standing?.state !== 'unselected')
  if (app.target?.digest !== digest || present.some(host => host.digest !== digest)) return undefined
  context.show(summaryOf(candidate, false), () => `${labelOf(manifest)} already runs in group ${group}; nothing to do`)
  for (const { name, problem } of app.hosts) if (problem !== null) warn(context, `${name}: ${problem}`)
  return 0
}
