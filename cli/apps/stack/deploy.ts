// `fleetctl deploy` for a Compose project. As for one app, gather.ts reads the facts and decide.ts turns them into
// changes, which a dry run prints.
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { warnOfIgnored } from '../../input/flag-warnings.ts'
import { plain } from '../../output/text.ts'
import { requireQuorum } from '../../rollouts/quorum-watch.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { type ComposeProject, readCompose } from '../compose/index.ts'
import { hintAtSnapshots } from '../data/hint.ts'
import type { Output } from '../deploy/change-set.ts'
import { type DeployFlags, deployApp, deployQuietly } from '../deploy/deploy.ts'
import { groupsOf } from '../deploy/destination.ts'
import { execute } from '../deploy/execute.ts'
import { warn } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { throwWithRolloutKeys } from '../file/rollout-keys.ts'
import { stackSecretNames } from '../secrets/index.ts'
import { decideStack, type StackChanges } from './decide.ts'
import { composeFilesAt } from './files.ts'
import { readStack } from './find.ts'
import { followStack } from './follow.ts'
import { gatherStack } from './gather.ts'
import { StackImages } from './images.ts'
import { removalStep } from './operate.ts'
import { syncSecrets } from './secrets.ts'
import { assertSignsAlone, runSteps, stillRunningError, unfinishedDeploy } from './start.ts'
import type { Step } from './steps.ts'

interface ComposeFlags {
  readonly file?: readonly string[]
  readonly projectName?: string
  readonly profile?: readonly string[]
  readonly envFile?: readonly string[]
  readonly pull?: true
  readonly removeOrphans?: true
  readonly importSecrets?: boolean
}

export async function deploy(
  context: Context,
  path: string | undefined,
  given: DeployFlags & ComposeFlags,
): Promise<number> {
  const { file, projectName, profile, envFile, pull, removeOrphans, importSecrets, ...flags } = given
  const files = flags.init || flags.schema ? [] : await composeFilesAt(path, file, context.terminal.env)
  if (files.length === 0) {
    const own = ['file', 'projectName', 'profile', 'envFile', 'pull', 'removeOrphans', 'importSecrets'] as const
    warnOfIgnored(context, given, own, 'unless a Compose project is deployed')
    return deployApp(context, path, flags)
  }
  const unusable = (['env', 'sign', 'export'] as const).find(flag => flags[flag] !== undefined)
  if (unusable !== undefined)
    throw new FleetError('bad-input', `--${unusable} cannot be used with a Compose project; ${INSTEAD[unusable]}`)
  const storedSecrets = async (stack: string, own: string | undefined): Promise<string[]> =>
    stackSecretNames(context, { stack, group: await groupFor(context, stack, flags.group ?? own) })
  const project = await readCompose(files, {
    shell: context.terminal.env,
    projectName,
    profiles: profile,
    envFiles: envFile,
    storedSecrets,
  })
  for (const warning of project.warnings) warn(context, warning)
  return deployProject(context, project, flags, given)
}

const INSTEAD = {
  env: 'use --group, with --file or --env-file for what differs',
  sign: 'write a file for each service with "fleetctl deploy --init"',
  export: 'write a file for each service with "fleetctl deploy --init"',
}

/** Chooses the given group, or else the fleet's only one, or the only one that runs the stack. */
async function groupFor(context: Context, stack: string, given: string | undefined): Promise<string> {
  const groups = await groupsOf(context)
  const candidates =
    given === undefined && groups.length > 1
      ? (await readStack(context, stack, undefined)).apps.map(({ group }) => group)
      : groups
  const group = given ?? (new Set(candidates).size === 1 ? candidates[0] : undefined)
  if (group !== undefined && groups.includes(group)) return group
  const problem = group === undefined ? `stack ${stack} has no group` : `no host is in group ${group}`
  throw new FleetError('bad-input', `${problem}; set --group or x-fleet.group to one of: ${groups.join(', ')}`)
}

async function deployProject(
  context: Context,
  project: ComposeProject,
  flags: DeployFlags,
  { pull, removeOrphans, importSecrets }: ComposeFlags,
): Promise<number> {
  const group = await groupFor(context, project.stack, flags.group ?? project.group)
  const place = { name: project.stack, group }
  const signer = flags.dryRun ? undefined : await signerOf(context)
  if (signer !== undefined) assertSignsAlone(signer)
  await requireQuorum(context, group)
  const running = await unfinishedDeploy(context, place)
  const pendingSecrets = await syncSecrets(context, project, { group, signer, importSecrets })
  const images = new StackImages(context, { group, uploadsEarly: signer !== undefined, pull: pull === true })
  let changes: StackChanges
  try {
    const facts = await gatherStack(context, project, { group, signer, pendingSecrets, images }, flags)
    const decision = decideStack(facts, { removeOrphans, pendingSecrets })
    for (const warning of decision.warnings) warn(context, warning)
    if (decision.type === 'refusal') throw decision.error
    changes = decision
    if (signer === undefined) return show(context, changes.summary)
    const isIdle = changes.steps.length + changes.removals.length === 0
    const unfinished = running && (await unfinishedDeploy(context, place))
    if (unfinished !== undefined && !isIdle) throw stillRunningError(unfinished)
    if (running !== undefined && isIdle)
      announce(context, `stack ${place.name} is already being deployed to group ${group}`)
    else show(context, changes.heading)
    const code = await execute(executorOf(context, signer), changes.before)
    if (code !== 0) return code
  } finally {
    // The rollouts can take hours, and the temporary files can be large.
    await images.close()
  }
  const steps = await withRemovals(context, signer, changes, flags)
  const code =
    steps.length > 0
      ? await runSteps(context, signer, place, { steps, detach: flags.detach }).catch(throwWithRolloutKeys)
      : running === undefined || flags.detach
        ? 0
        : await followStack(context, running, new Map())
  if (code !== 0 || flags.detach) return code
  const unprotected = project.services.filter(({ file }) => file.data === undefined).map(({ file }) => file.layer)
  await hintAtSnapshots(context, group, unprotected)
  if (steps.length > 0 || running !== undefined) announce(context, `stack ${place.name} runs in group ${group}`)
  for (const line of changes.addresses) announce(context, line)
  return execute(executorOf(context, signer), changes.after)
}

const executorOf = (context: Context, signer: Signer): Parameters<typeof execute>[0] => ({
  context,
  signer,
  deployFile: path => deployQuietly(context, path),
})

function show(context: Context, { json, lines }: Output): 0 {
  context.show(json, () => lines.map(plain).join('\n'))
  return 0
}

async function withRemovals(
  context: Context,
  signer: Signer,
  { steps, removals }: StackChanges,
  { reason, copy }: DeployFlags,
): Promise<Step[]> {
  const healthy = (apps: readonly string[]): Step['after'] => new Map(apps.map(app => [app, 'healthy']))
  const first = removals.flatMap(({ app, goesFirst }) => (goesFirst ? app.app : []))
  const all = steps.map(step => ({ ...step, after: new Map([...step.after, ...healthy(first)]) }))
  for (const { app, goesFirst } of removals) {
    const step = await removalStep(context, signer, app, { ...(reason && { reason }), ...(copy === false && { copy }) })
    // The old app must not come back beside the one that has taken over its volume.
    all.push({
      ...step,
      keep: goesFirst,
      after: new Map(healthy(goesFirst ? [] : steps.map(({ rollout }) => rollout.layer))),
    })
  }
  return all
}
