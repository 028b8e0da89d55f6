import {
  type AppHost,
  type AppView,
  type Digest,
  FleetError,
  type Manifest,
  stoppedIn,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { warnOfIgnored } from '../../input/flag-warnings.ts'
import { findNode } from '../../nodes/find.ts'
import { plural, short } from '../../output/text.ts'
import type { ExportOptions } from '../../rollouts/export.ts'
import { readRollout } from '../../rollouts/find.ts'
import { goBack, type Image, type Prepared } from '../../rollouts/go-back.ts'
import { requireQuorum } from '../../rollouts/quorum-watch.ts'
import { assertMayDeploy } from '../../trust/authority.ts'
import { type Signer, signerOf, signsAlone } from '../../trust/signer.ts'
import { needsOnlyData, reportingRestores, restoresFor } from '../data/with-data.ts'
import { isOffline } from '../deploy/devices.ts'
import { preflight, rosterOf, takingPart, warn } from '../deploy/preflight.ts'
import { labelOf, manifestOf } from '../deploy/release.ts'
import { announce, appReport } from '../deploy/report.ts'
import { isUnderWay, rollOut, withAppDefaults } from '../deploy/roll-out.ts'
import { rolloutToSupersede } from '../deploy/supersede.ts'
import { endsByItself, findApp, requireApp, settledTarget } from '../group.ts'
import { warnOfOldSecrets } from '../secrets/outdated.ts'
import { carryOut, checkExport, isLocal } from './carry-out.ts'
import { prepareRemoval } from './removal.ts'

// The restart, rollback and undeploy commands. Each runs as a rollout, and so respects the app's max-unavailable limit.

/** Loads the signer. Throws if its key may not change the app, or if the app's group has no quorum. */
export async function signerFor(context: Context, { app, group }: Pick<AppView, 'app' | 'group'>): Promise<Signer> {
  const signer = await signerOf(context)
  assertMayDeploy(signer.authority, signer.key.publicKey, { app, layer: app, group, secrets: [] }, context.keyFile)
  await requireQuorum(context, group)
  return signer
}

export async function requireManifest(
  context: Context,
  { digest, version }: { digest: Digest; version: string | null },
): Promise<Manifest> {
  const manifest = await manifestOf(context, digest)
  if (manifest !== undefined) return manifest
  throw new FleetError(
    'not-found',
    `no reachable host has release ${version ?? short(digest)} any more; deploy it again from its source`,
  )
}

export async function restart(
  context: Context,
  name: string,
  { node, ...flags }: ExportOptions & { readonly node?: string },
): Promise<number> {
  const app = await requireApp(context, name, flags.group)
  const { group } = app
  const target = settledTarget(app)
  if (target === null)
    throw new FleetError(
      'refused',
      `no rollout of ${name} has completed in group ${group}; run "fleetctl deploy" first`,
    )
  const only = node === undefined ? undefined : await findNode(context, node)
  const command = { app, signer: await signerFor(context, app), flags }
  await checkExport(context, command)
  // An offline device may have imported the target since it last reported, so a plan that it follows by itself lists it.
  const mayRun = (host: AppHost): boolean =>
    host.digest === target.digest ||
    ((isLocal(command) || flags.export !== undefined) && isOffline(host) && host.standing?.state !== 'unselected')
  const running = app.hosts.filter(host => mayRun(host) && host.node === (only?.id ?? host.node))
  if (running.length === 0)
    throw new FleetError(
      'refused',
      `nothing to restart: ${only?.name ?? 'no host'} ${only ? 'does not run' : 'runs'} ${target.version}; see "fleetctl status ${name}"`,
    )
  const manifest = await requireManifest(context, target)
  if (stoppedIn(manifest) !== undefined)
    throw new FleetError('refused', `${name} is stopped; start it with "fleetctl start ${name}"`)
  await warnOfOldSecrets(context, app, manifest)
  const scope = { group, layer: name, restart: true, only: only?.id, allowDataLoss: flags.allowDataLoss }
  const asked = await preflight(context, scope, manifest)
  const hosts = asked.filter(({ node }) => running.some(host => host.node === node))
  return carryOut(context, { ...command, manifest, hosts, purpose: 'restart' }, options => {
    announce(
      context,
      `restarting ${labelOf(manifest)} on ${only?.name ?? `${plural(running.length, 'host')} of group ${group}`}`,
    )
    return rollOut(context, command.signer, {
      group,
      layer: name,
      image: target.digest,
      basedOn: target.digest,
      action: 'restart',
      purpose: 'restart',
      rosterOnly: true,
      appSize: app.hosts.length,
      forceIfDenied: true,
      hosts: running
        .filter(host => options.coordination === 'local' || host.digest === target.digest)
        .map(host => host.node),
      options,
    })
  })
}

export interface RollbackFlags {
  readonly to?: string
  readonly withData?: true
}

export async function rollback(
  context: Context,
  name: string,
  { to, withData, ...flags }: ExportOptions & RollbackFlags,
): Promise<number> {
  const app = await requireApp(context, name, flags.group)
  const { group, rollout, target } = app
  const signer = await signerFor(context, app)
  const command = { app, signer, flags }
  await checkExport(context, command)
  const report = appReport(context, name, 'rollback')
  // An undo order reaches a device only through the voters, whereas a local plan reaches it by any route.
  const wantsLocalPlan = isLocal(command) && flags.sign === undefined && signsAlone(signer)
  const isActive = to === undefined && isUnderWay(rollout) && target !== null && !(wantsLocalPlan && endsByItself(app))
  const active = isActive ? await readRollout(context, app) : undefined
  if (withData && (wantsLocalPlan || flags.export !== undefined))
    throw new FleetError(
      'bad-input',
      '--with-data cannot be used for hosts that update by themselves; use "fleetctl data restore"',
    )
  if (
    isActive &&
    !withData &&
    active!.repeat == null &&
    active!.irreversible === undefined &&
    flags.export === undefined
  ) {
    const planFlags = ['maxUnavailable', 'minHealthy', 'deadline', 'force'] as const
    warnOfIgnored(context, flags, planFlags, 'when undoing a rollout that is still in progress')
    const back = rollout.image.digest === target.digest ? '' : `, back to ${target.version}`
    if (flags.sign === undefined) announce(context, `undoing the rollout of ${rollout.image.version}${back}`)
    return goBack(context, signer, { group, app: name, generation: rollout.generation }, { ...flags, report })
  }
  const image = to !== undefined ? releaseNamed(app, to) : withData && needsOnlyData(app) ? target! : previousOf(app)
  const from = (isActive ? rollout.image : settledTarget(app)) ?? image
  const isInPlace = app.hosts.every(host => !host.reachable || host.digest === image.digest)
  if (image.digest === from.digest && isInPlace && flags.export === undefined && !withData) {
    context.show(
      { app: name, group, image, changed: false },
      () => `${image.version} already runs in group ${group}; nothing to do`,
    )
    return 0
  }
  const manifest = await requireManifest(context, image)
  const hosts = await preflight(context, { group, layer: name }, manifest)
  return carryOut(context, { ...command, manifest, hosts, purpose: 'rollback' }, options => {
    const isForAll = options.coordination === 'local'
    const prepare = async (): Promise<Prepared> => {
      const restores =
        withData && (await restoresFor(context, signer, group, [{ app: name, image: image.digest }])).get(name)
      const count = (isForAll ? hosts : takingPart(hosts)).length
      announce(context, `rolling back to ${labelOf(manifest)} on ${plural(count, 'host')} of group ${group}`)
      return { ...withAppDefaults(options), hosts: isForAll ? undefined : rosterOf(hosts), restores }
    }
    const way = { group, app: name, from, to: image, replaces: active, prepare }
    const run = (): Promise<number> => goBack(context, signer, way, { ...options, report })
    return withData ? reportingRestores(context, group, run) : run()
  })
}

/**
 * Picks the release to roll back to, normally the one before the current target. If a rollout of another image is
 * unfinished, or was aborted after some hosts had been updated, picks the current target instead.
 */
function previousOf({ app, group, target, rollout, hosts, earlier }: AppView): Image {
  const isMixed =
    rollout !== null &&
    rollout.image.digest !== target?.digest &&
    (rollout.phase === 'aborted' ? hosts.some(({ digest }) => digest === rollout.image.digest) : isUnderWay(rollout))
  const image = isMixed && target !== null ? target : earlier[0]
  if (image !== undefined) return image
  throw new FleetError(
    'not-found',
    `${app} has had no earlier release in group ${group}; to remove it, run "fleetctl undeploy ${app}"`,
  )
}

/** Finds a release by version, `name:version` or digest prefix. If several share a version, the newest wins. */
function releaseNamed({ app, group, target, stopped, earlier }: AppView, text: string): Image {
  const known = [...(target === null ? [] : [stopped ?? target]), ...earlier]
  const image =
    known.find(({ version }) => version === text || version?.endsWith(`:${text}`)) ??
    known.find(({ digest }) => text.length >= 6 && digest.startsWith(text))
  if (image !== undefined) return image
  const versions = known.map(({ version, digest }, at) =>
    version === null || known.findIndex(each => each.version === version) < at
      ? short(digest)
      : version.replace(/^.*:/, ''),
  )
  throw new FleetError(
    'not-found',
    `no rollout of ${app} ${text} has completed in group ${group}; choose one of: ${versions.join(', ') || 'none'}`,
  )
}

export async function undeploy(
  context: Context,
  name: string,
  { purge, ...flags }: ExportOptions & { readonly purge?: true },
): Promise<number> {
  // With --purge, also look for undeployed apps, because their data can still be deleted.
  const app =
    (await findApp(context, name, flags.group, purge === true)) ?? (await requireApp(context, name, flags.group))
  const { group } = app
  const signer = await signerFor(context, app)
  const command = { app, signer, flags }
  await checkExport(context, command)
  if (app.isIngress) warn(context, `this stops every domain of group ${group}, until a deploy adds an ingress again`)
  const { image, manifest, asked, chosen, hosts } = await prepareRemoval(context, signer, app, purge === true)
  // An offline device may have imported the app since it last reported.
  const involved = asked.filter(host => host.intermittent === true || host.hasLayer)
  const reached = involved.length > 0 ? involved : chosen
  return carryOut(context, { ...command, manifest, hosts: reached }, async options => {
    const roster = options.coordination === 'local' ? reached.map(({ node }) => node) : hosts
    announce(
      context,
      `removing ${name} from ${plural(roster.length, 'host')} of group ${group}; its data ${purge === true ? 'is deleted' : 'stays'}`,
    )
    return rollOut(context, signer, {
      group,
      layer: name,
      action: 'removal',
      image,
      hosts: roster,
      superseded: await rolloutToSupersede(context, signer, options, { app, hosts: chosen }),
      options: { ...options, minHealthy: 0 },
    })
  })
}
