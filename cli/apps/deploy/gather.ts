// Reads everything that a deploy decides from. Nothing here changes the fleet.
import { type Manifest, settings, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { missingBytes } from '../../images/build/index.ts'
import { readRollout } from '../../rollouts/find.ts'
import { requireQuorum } from '../../rollouts/quorum-watch.ts'
import { assertMayDeploy } from '../../trust/authority.ts'
import { rightsOf, type Signer } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import type { Source } from '../file/source.ts'
import { findApp } from '../group.ts'
import { deployedEarlier } from '../legacy/earlier-release.ts'
import { requireCurrentDaemon } from '../legacy/old-daemon.ts'
import { withoutStop } from '../operate/derive.ts'
import { placementOf, placementToSend } from '../operate/placement.ts'
import { leftRunning } from '../status/misplaced.ts'
import { assertCertificatesExist, hasDomains } from './domains.ts'
import { assertExportable } from './export.ts'
import { type DeployOptions, type DeployRequest, type Facts, needsReadiness } from './facts.ts'
import { healthcheckOf } from './image-facts.ts'
import { appsIn } from './ingress.ts'
import { askHosts } from './preflight.ts'
import { digestOf, manifestOf, releaseManifest } from './release.ts'
import { releaseOf, useOfFile, withoutPending } from './secret-versions.ts'
import { namesakesOf } from './versions.ts'

export interface RequestScope {
  readonly group: string
  /** A dry run does not unlock the key, and so has no signer. */
  readonly signer: Signer | undefined
  /** The secrets that a dry run would store first. */
  readonly pendingSecrets?: ReadonlySet<string>
}

/**
 * Resolves the deploy file against the fleet. Throws if the deploy cannot work whatever its source holds, so that
 * nothing is built or uploaded in vain.
 */
export async function gatherRequest(
  context: Context,
  file: DeployFile,
  { group, signer, pendingSecrets }: RequestScope,
  options: DeployOptions,
): Promise<DeployRequest> {
  const { layer } = file
  if (signer !== undefined) {
    assertMayDeploy(signer.authority, signer.key.publicKey, useOfFile(file, group), context.keyFile)
    if (options.bundle !== undefined) await assertExportable(context, signer, file, options.bundle, options.rollout)
  }
  await requireQuorum(context, group)
  if (file.preDeploy !== undefined) await requireCurrentDaemon(context, 'preDeploy')
  const [release, rights] = await Promise.all([
    releaseOf(context, file, group, pendingSecrets),
    rightsOf(context, signer),
  ])
  // A deployer key sees only its own secrets and apps.
  const isOperator = rights.deployer === undefined
  if (isOperator) await assertCertificatesExist(context, file, group)
  const neighbours = isOperator && hasDomains(file) ? await appsIn(context, group) : undefined
  const defaultFailover = file.placement && file.placement.failover === undefined
  // An undeployed app's data counts too.
  const stored = defaultFailover ? await findApp(context, layer, group, true) : undefined
  const placement = await placementToSend(context, file.placement ? placementOf(file.placement, release, stored) : null)
  return { file, group, release, placement, defaultFailover, rights, neighbours }
}

/** Reads all facts but `readiness`. */
export async function gatherFacts(
  context: Context,
  request: DeployRequest,
  source: Source,
  options: DeployOptions,
): Promise<Facts> {
  const { file, group, release } = request
  const app = await findApp(context, release.layer, group)
  const target = app?.target == null ? undefined : await manifestOf(context, app.target.digest)
  const running = target && withoutStop(target)
  const built = manifestFor(request, source, options, running)
  const { stack } = release.run
  const plainName = app === undefined && typeof stack === 'string' && settings.nameInStack(release.layer, stack)
  const [unstacked, namesakes, rollout, misplaced, services, daemon] = await Promise.all([
    // A deployer key may not look other apps up.
    plainName && request.rights.deployer === undefined ? findApp(context, plainName, group) : undefined,
    namesakesOf(context, { group, manifest: built, app }),
    app?.rollout == null ? undefined : readRollout(context, app),
    app && leftRunning(context, app, release),
    groupsOffering(context, Object.keys(file.run.services)),
    context.client.call('GET /v1/info'),
  ])
  const { manifest = built, measured = source.measured } =
    (await deployedEarlier(context, file, built, namesakes)) ?? {}
  return {
    ...request,
    now: Date.now(),
    daemon: daemon.id,
    source: { ...source, measured },
    manifest,
    namesakes,
    app,
    running,
    unstacked,
    rollout,
    misplaced,
    services,
    hasWaited: false,
  }
}

/** Updates the facts after the deploy has waited for a rollout of the same release. */
export async function gatherAfterWaiting(context: Context, facts: Facts, options: DeployOptions): Promise<Facts> {
  const app = await findApp(context, facts.release.layer, facts.group)
  const rollout = app?.rollout == null ? undefined : await readRollout(context, app)
  return withReadiness(context, { ...facts, app, rollout, hasWaited: true }, options)
}

/** Asks the hosts only if the decision depends on them, because an offline host makes the answer slow. */
export async function withReadiness(context: Context, facts: Facts, options: DeployOptions): Promise<Facts> {
  if (!needsReadiness(facts, options)) return facts
  const { file, group, release, placement, assignment, rights, manifest, source } = facts
  const { allowDataLoss } = options.rollout
  const [hosts, healthcheck, uploadBytes] = await Promise.all([
    askHosts(
      context,
      { group, layer: release.layer, placement, assignment, allowDataLoss, deployer: rights.deployer },
      { kind: manifest.kind, release: withoutPending(manifest.release!) },
    ),
    healthcheckOf(file, source.measured),
    // The upload finds this out by itself.
    options.dryRun ? missingBytes(context, source.measured) : undefined,
  ])
  return { ...facts, readiness: { hosts, healthcheck, uploadBytes } }
}

/**
 * If nothing changed, returns the running manifest, so that its version name is kept. A given version overrides that,
 * except in a stack deploy, where it names only what has changed.
 */
function manifestFor(
  { file, release }: DeployRequest,
  { measured }: Source,
  { version, stack }: DeployOptions,
  running: Manifest | undefined,
): Manifest {
  const named = (as: string | undefined): Manifest => releaseManifest(file.name, as, measured.fields, release)
  const isSame =
    (version === undefined || stack !== undefined) &&
    running !== undefined &&
    digestOf(named(running.version)) === digestOf(running)
  return isSame ? running : named(version)
}

/** Lists the groups that offer each service. The lists are empty for a deployer key, which may not list services. */
function groupsOffering({ client }: Context, names: readonly string[]): Promise<Facts['services']> {
  const offersOf = async (service: string): Promise<Facts['services'][number]> => {
    const { services } = await client.call('GET /v1/services', { query: { service } }).catch((error: unknown) => {
      if (toFleetError(error).code !== 'unauthorized') throw error
      return { services: [] }
    })
    return { service, groups: [...new Set(services.map(({ group }) => group))] }
  }
  return Promise.all(names.map(offersOf))
}
