// `fleetctl deploy` has three steps: gather.ts reads the facts, decide.ts turns them into a change set without any I/O,
// and execute.ts runs its operations. With --dry-run, the change set is printed instead.
import { FleetError, parseWindow, UNDEPLOY_VERSIONS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { warnOfIgnored } from '../../input/flag-warnings.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { hintAtSnapshots } from '../data/hint.ts'
import { type DeployFile, readDeployFile } from '../file/file.ts'
import { addFiles, changedFiles, withFiles } from '../file/mounted-files.ts'
import { throwWithRolloutKeys } from '../file/rollout-keys.ts'
import { refreshSchema } from '../file/schema-file.ts'
import { withSource } from '../file/source.ts'
import { writeDeployFile } from '../init/init.ts'
import { showChangeSet } from './change-set.ts'
import { decide } from './decide.ts'
import { groupFor } from './destination.ts'
import { hasDomains, withDefaultOrder } from './domains.ts'
import { execute } from './execute.ts'
import type { DeployOptions, Facts } from './facts.ts'
import { gatherAfterWaiting, gatherFacts, gatherRequest, withReadiness } from './gather.ts'
import { completeIngress } from './ingress.ts'
import { warn } from './preflight.ts'

export interface DeployFlags
  extends Pick<
    RolloutStartOptions,
    'group' | 'dryRun' | 'detach' | 'force' | 'sign' | 'reason' | 'allowDataLoss' | 'copy'
  > {
  readonly version?: string
  readonly env?: string
  readonly init?: true
  readonly schema?: true
  /** Also write a bundle for offline devices to this file. */
  readonly export?: string
  readonly caddy?: string
}

export async function deployApp(context: Context, place: string | undefined, flags: DeployFlags): Promise<number> {
  if (flags.init || flags.schema) {
    const cause = flags.init ? 'with --init' : 'with --schema'
    warnOfIgnored(context, flags, ['version', 'env', 'dryRun', 'force', 'reason', 'sign', 'export', 'caddy'], cause)
    return flags.init ? writeDeployFile(context, place ?? '.', flags.group) : refreshSchema(context, place ?? '.')
  }
  const given = await readDeployFile(place ?? '.', flags.env)
  for (const warning of given.warnings) warn(context, warning)
  const options = optionsOf(context, given, flags)
  const group = await groupFor(context, given, options.group)
  const implied = await withImpliedSettings(context, given, { group, dryRun: options.dryRun === true })
  const file = await withFiles(context, implied)
  const signer = options.dryRun ? undefined : await signerOf(context)
  const request = await gatherRequest(context, file, { group, signer }, options)
  return withSource(context, file, { group, uploadsEarly: signer !== undefined }, async (image, close) => {
    const facts = await gatherFacts(context, request, { measured: addFiles(image, file), close }, options)
    const fileChanges = options.dryRun ? await changedFiles(context, file, facts.running) : []
    const code = await apply(context, signer, await withReadiness(context, { ...facts, fileChanges }, options), options)
    if (code === 0 && signer !== undefined && file.data === undefined)
      await hintAtSnapshots(context, group, [file.layer])
    return code
  })
}

/** Deploys a file on another's behalf. It prints no JSON, which scripts would take for the other's. */
export function deployQuietly(context: Context, path: string): Promise<number> {
  const nothing = (): void => undefined
  // With --force, since the cause of an earlier failure may be gone.
  return deployApp(context.json ? { ...context, emit: nothing, show: nothing } : context, path, { force: true })
}

export async function withImpliedSettings(
  context: Context,
  file: DeployFile,
  scope: { readonly group: string; readonly dryRun: boolean },
): Promise<DeployFile> {
  if (file.run.ingress !== undefined) return completeIngress(context, file, scope)
  return hasDomains(file) ? withDefaultOrder(context, file) : file
}

/** Decides and executes. A dry run has no signer, so it can only print. Returns the exit code. */
async function apply(
  context: Context,
  signer: Signer | undefined,
  facts: Facts,
  options: DeployOptions,
): Promise<number> {
  const decision = decide(facts, options)
  for (const warning of decision.warnings) warn(context, warning)
  if (decision.type === 'refusal') throw decision.error
  if (signer === undefined) {
    showChangeSet(context, decision)
    return 0
  }
  const code = await execute(
    { context, signer, deployFile: path => deployQuietly(context, path) },
    decision.operations,
  ).catch(throwWithRolloutKeys)
  if (code !== 0 || decision.operations.at(-1)?.type !== 'follow') return code
  // What is left to do depends on the placement that the earlier rollout ended with.
  return apply(context, signer, await gatherAfterWaiting(context, facts, options), options)
}

export function optionsOf(context: Context, file: DeployFile, flags: DeployFlags): DeployOptions {
  const { version, group, env: _env, export: bundle, caddy, dryRun = false, ...planFlags } = flags
  if (Object.values<string | undefined>(UNDEPLOY_VERSIONS).includes(version))
    throw new FleetError('bad-input', `--version ${version} is reserved for "fleetctl undeploy"; choose another`)
  if (dryRun) warnOfIgnored(context, flags, ['export'], 'with --dry-run')
  // `select` and `order` are stored in the release, not in the plan.
  const { select: _, order: _order, ...section } = file.rollout
  for (const window of section.window ?? []) parseWindow(window)
  const inFile = Object.fromEntries(Object.entries(section).filter(([, value]) => value !== undefined))
  return { version, group, caddy, dryRun, bundle: dryRun ? undefined : bundle, rollout: { ...inFile, ...planFlags } }
}
