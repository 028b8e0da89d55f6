import {
  type AppView,
  type Digest,
  FleetError,
  type Manifest,
  type Plan,
  parseWindow,
  type Release,
  releaseSchema,
  UNDEPLOY_VERSIONS,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { type Measured, missingBytes } from '../images/build/index.ts'
import { checked } from '../input/checked.ts'
import { warnOfIgnored } from '../input/flag-warnings.ts'
import { plain, plural, short, size } from '../output/text.ts'
import { follow } from '../rollouts/follow.ts'
import { requireQuorum } from '../rollouts/quorum-watch.ts'
import type { RolloutStartOptions as PlanOptions } from '../rollouts/start.ts'
import { assertMayDeploy } from '../trust/authority.ts'
import { signerOf } from '../trust/signer.ts'
import { changesBetween, describeChange } from './changes.ts'
import { type DeployFile, readDeployFile } from './file.ts'
import { findApp } from './group.ts'
import { writeDeployFile } from './init.ts'
import { deployedEarlier } from './legacy/earlier-release.ts'
import { leftRunning, USE_PLACEMENT } from './misplaced.ts'
import { hostsThatStop, isPlacedAs, placementLine, placementOf, placementToSend } from './placement.ts'
import { type Host, listed, preflight, rosterOf, takingPart, warn } from './preflight.ts'
import { digestOf, labelOf, manifestOf, publish, releaseManifest } from './release.ts'
import { announce, appReport } from './report.ts'
import { isUnderWay, rollOut } from './roll-out.ts'
import { secretVersions } from './secrets/list.ts'
import { withSource } from './source.ts'

interface Options extends Pick<PlanOptions, 'group' | 'dryRun' | 'detach' | 'force' | 'sign' | 'reason'> {
  readonly version?: string
  readonly init?: true
}

/** A release that is ready to be uploaded, and what it replaces. */
interface Candidate {
  readonly group: string
  readonly manifest: Manifest
  readonly measured: Measured
  readonly app: AppView | undefined
  readonly running: Manifest | undefined
  readonly release: Release
  readonly placement: Plan['placement']
}

export async function deploy(context: Context, place: string | undefined, options: Options): Promise<number> {
  if (options.init === true) {
    warnOfIgnored(context, options, ['version', 'dryRun', 'force', 'reason', 'sign'], 'with --init')
    return writeDeployFile(context, place ?? '.', options.group)
  }
  const file = await readDeployFile(place ?? '.')
  for (const warning of file.warnings) warn(context, warning)
  const { name, layer } = file
  const { version, group: _group, init: _init, dryRun, ...flags } = options
  if (Object.values<string | undefined>(UNDEPLOY_VERSIONS).includes(version))
    throw new FleetError('bad-input', `--version ${version} is reserved for "fleetctl undeploy"; choose another`)
  const pace = paceIn(file)
  // A local plan must name the absent devices too, so that it can reach them in a bundle.
  const isLocal = pace.coordination === 'local'
  const group = await groupFor(context, file, options.group)
  const signer = dryRun === true ? undefined : await signerOf(context)
  if (signer !== undefined)
    assertMayDeploy(
      signer.authority,
      signer.key.publicKey,
      { app: name, layer, group, secrets: file.run.secrets },
      context.keyFile,
    )
  await requireQuorum(context, group)
  const release = await releaseOf(context, file, group)
  const placement = await placementToSend(
    context,
    file.placement === undefined ? null : placementOf(file.placement, release),
  )

  const outcome = await withSource(context, file, async measured => {
    const built = await candidateOf(context, { name, version, group, release, placement, measured })
    const namesakes = await namesakesOf(context, built)
    const candidate = { ...built, ...(await deployedEarlier(context, file, built.manifest, namesakes)) }
    const done = await withoutRollout(context, candidate, options)
    if (done !== undefined) {
      await warnOfLeftRunning(context, candidate)
      return { code: done }
    }
    assertVersionFree(candidate, namesakes)
    const hosts = await preflight(context, { group, layer, placement }, candidate.manifest)
    if (hosts.length === 0)
      throw new FleetError(
        'refused',
        `${file.path}: ${placement == null ? 'rollout.select' : 'placement'} matches no host of group ${group}; see "fleetctl members"`,
      )
    await warnOfLeftRunning(context, candidate)
    if (file.run.checks.length === 0)
      warn(context, `${file.path} has no run.checks, so the release counts as healthy as long as it keeps running`)
    if (signer === undefined) return { code: await showPlan(context, candidate, hosts) }
    const image = await publish(context, signer, candidate.measured, candidate.manifest)
    context.show(
      summaryOf(candidate, true),
      () =>
        `${options.sign === undefined ? 'deploying' : 'planning to deploy'} ${labelOf(candidate.manifest)} to ${plural((isLocal ? hosts : takingPart(hosts)).length, 'host')} of group ${group}`,
    )
    for (const line of placementLines(candidate)) announce(context, line)
    return { signer, image, hosts }
  })
  if ('code' in outcome) return outcome.code
  return rollOut(context, outcome.signer, {
    action: 'deploy',
    group,
    layer,
    image: outcome.image,
    hosts: isLocal ? undefined : rosterOf(outcome.hosts),
    placement,
    onFailure: 'stop',
    options: { ...pace, ...flags },
  })
}

const placementLines = ({ app, placement = null, release }: Candidate): string[] =>
  placement === null && app?.placement === undefined ? [] : [placementLine(placement, release)]

async function warnOfLeftRunning(context: Context, { app, release }: Candidate): Promise<void> {
  const text = app && (await leftRunning(context, app, release))
  if (text !== undefined) warn(context, `${text}; to stop it there, ${USE_PLACEMENT}`)
}

/** The `rollout` section. Its selector is part of the release instead. */
function paceIn({ rollout: { select: _, ...pace } }: DeployFile): PlanOptions {
  for (const window of pace.window ?? []) parseWindow(window)
  return Object.fromEntries(Object.entries(pace).filter(([, value]) => value !== undefined))
}

/** The flag, the file, the one group that runs the app already, or the fleet's only group. */
async function groupFor(context: Context, file: DeployFile, given: string | undefined): Promise<string> {
  const { members } = await context.client.call('GET /v1/members')
  const groups = [...new Set(members.filter(({ status }) => status !== 'left').map(({ group }) => group))].sort()
  const { version } = await context.client.call('GET /v1/info')
  if (!members.some(({ features }) => features !== undefined))
    throw new FleetError(
      'refused',
      `the daemon at ${context.client.address} is fleetd ${version}, which is too old for releases; upgrade it`,
    )
  const group =
    given ?? file.group ?? (groups.length === 1 ? groups[0] : (await findApp(context, file.layer, undefined))?.group)
  if (group !== undefined && groups.includes(group)) return group
  const problem = group === undefined ? `${file.path} names no group` : `no host is in group ${group}`
  throw new FleetError('bad-input', `${problem}; set "group" or --group to one of: ${groups.join(', ')}`)
}

async function releaseOf(context: Context, file: DeployFile, group: string): Promise<Release> {
  const secrets = await secretVersions(context, group, file.run.secrets)
  const missing = file.run.secrets.filter(name => secrets[name] === undefined)
  if (missing.length > 0)
    throw new FleetError(
      'not-found',
      `${file.placeOf('run', 'secrets')}: group ${group} has no secret ${missing.join(', ')}; set it with "fleetctl secret set ${missing[0]} --group ${group}"`,
    )
  return checked(releaseSchema, { layer: file.layer, run: file.written, secrets, select: file.rollout.select ?? {} })
}

async function candidateOf(
  context: Context,
  {
    name,
    version,
    group,
    release,
    placement,
    measured,
  }: Pick<Candidate, 'group' | 'release' | 'placement' | 'measured'> & { name: string; version: string | undefined },
): Promise<Candidate> {
  const app = await findApp(context, release.layer, group)
  const running = app?.target == null ? undefined : await manifestOf(context, app.target.digest)
  const named = (as: string | undefined): Manifest => releaseManifest(name, as, measured.fields, release)
  // What runs already keeps the version that it was given.
  const isSame =
    version === undefined && running !== undefined && digestOf(named(running.version)) === digestOf(running)
  const manifest = isSame ? running : named(version)
  return { group, manifest, measured, app, running, release, placement }
}

/** The exit code if the release runs where it should already, or is being rolled out. */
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
    context.show(
      summaryOf(candidate, false),
      () => `${labelOf(manifest)} is already being rolled out to group ${group}`,
    )
    if (dryRun === true || detach === true) {
      if (!isPlacedAs(app, placement))
        warn(context, 'that rollout keeps the placement that it started with; to change it, deploy again when it ends')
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

/** The images that have the release's name and version already. */
async function namesakesOf({ client }: Context, { group, manifest, app }: Candidate): Promise<Digest[]> {
  const [{ images }, { generations }] = await Promise.all([
    client.call('GET /v1/images'),
    client.call('GET /v1/rollouts/:group/history', { params: { group } }),
  ])
  return [
    ...images.map(({ digest, name, version }) => ({ digest, version: `${name}:${version}` })),
    ...generations.map(({ image }) => image),
    ...(app === undefined ? [] : [...app.earlier, ...(app.target === null ? [] : [app.target])]),
  ]
    .filter(({ version }) => version === labelOf(manifest))
    .map(({ digest }) => digest)
}

/** A version that means two things could not be rolled back to. */
function assertVersionFree({ manifest }: Candidate, namesakes: readonly Digest[]): void {
  const [other] = namesakes
  if (other !== undefined && !namesakes.includes(digestOf(manifest)))
    throw new FleetError(
      'conflict',
      `${labelOf(manifest)} exists with other files or settings (image ${short(other)}); give another --version, or leave it out to get a unique one`,
    )
}

const summaryOf = ({ group, manifest }: Candidate, changed: boolean): object => ({
  app: manifest.release?.layer,
  group,
  image: { digest: digestOf(manifest), version: labelOf(manifest) },
  changed,
})

async function showPlan(context: Context, candidate: Candidate, hosts: readonly Host[]): Promise<number> {
  const { group, manifest, measured, running, app, placement } = candidate
  const changes = changesBetween(running, manifest)
  const uploadBytes = await missingBytes(context, measured)
  const filesChanged = running?.index !== manifest.index
  const names = hosts.map(({ name }) => name)
  const stopping = placement == null || app === undefined ? [] : hostsThatStop(app, hosts)
  const placed = placementLines(candidate).length === 0 ? {} : { placement, stopping }
  context.show({ ...summaryOf(candidate, true), hosts: names, ...placed, filesChanged, uploadBytes, changes }, () =>
    [
      `would deploy ${labelOf(manifest)} to group ${group}${running === undefined ? '' : `, replacing ${labelOf(running)}`}`,
      `hosts: ${listed(names)}`,
      ...placementLines(candidate),
      ...(stopping.length === 0 ? [] : [`stops on: ${listed(stopping)}`]),
      `files: ${filesChanged ? `${size(manifest.size)}, of which ${size(uploadBytes)} to upload` : 'unchanged'}`,
      `settings:${changes.length === 0 ? ' unchanged' : ''}`,
      ...changes.map(change => `  ${describeChange(change)}`),
    ]
      .map(plain)
      .join('\n'),
  )
  return 0
}
