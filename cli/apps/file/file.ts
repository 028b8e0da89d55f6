import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import {
  encode,
  FleetError,
  fields,
  LIMITS,
  nearest,
  type RunSettings,
  serviceName,
  settings,
  storedAppName,
} from '../../../protocol/index.ts'
import { openYaml, type YamlFile } from '../../input/yaml-file.ts'
import { planFileSchema } from '../../rollouts/plan/file.ts'
import { placementSection } from '../operate/placement.ts'
import { buildSection, checkOrigin } from './build-section.ts'
import { domainProblems } from './domains.ts'
import { checkVariants, chooseVariant, type Variant, variantsOf } from './environments.ts'
import { type Interpolated, interpolate, unsetForProgram } from './interpolate.ts'
import { fullName, networkOf, networkProblems } from './network.ts'
import { secretsProblem, secretsUsedBy } from './secrets.ts'
import { portVariableProblems, sharedCheckProblems, startFirstProblems, usesFleetPort } from './start-first.ts'

export const DEPLOY_FILE = 'deploy.yaml'

const { isRecord } = settings

const appName = z.string().overwrite(storedAppName).pipe(fields.label)
const patterns = z.array(z.string().min(1)).max(1024).default([])

export const deployFileSchema = z
  .strictObject({
    name: appName,
    layer: appName.optional(),
    stack: serviceName.optional(),
    group: fields.label.optional(),
    source: z.string().min(1).optional(),
    build: buildSection.optional(),
    exclude: patterns,
    include: patterns,
    interpolate: z.boolean().optional(),
    groupSecrets: settings.secretNames.optional(),
    ...settings.jobFields,
    data: settings.dataSchema.optional(),
    run: settings.runSchema
      .omit({ envTemplates: true, usesFleetPort: true, order: true, stack: true, preDeploy: true, jobs: true })
      .omit({ secretVariables: true, secretReferences: true, moreSecrets: true, data: true })
      .omit({ stopped: true, deployers: true })
      .extend({ files: settings.writtenFiles, secrets: settings.secretNames.default([]) })
      .prefault({}),
    placement: placementSection.optional(),
    rollout: planFileSchema
      .omit({ layer: true, image: true, group: true })
      .extend({ order: settings.rolloutOrder.optional() })
      .prefault({}),
    // This only rejects nested environments, because the top-level `environments` key is removed before validation.
    environments: z.never('environments cannot be nested').optional(),
  })
  .refine(({ placement, rollout }) => placement === undefined || rollout.select === undefined, {
    path: ['rollout', 'select'],
    message: 'this setting cannot be used with placement; move its patterns to placement.tags',
  })
  .refine(({ placement, rollout }) => placement === undefined || rollout.coordination !== 'local', {
    path: ['rollout', 'coordination'],
    message: `local coordination cannot be used with placement, because the group's voters assign the replicas`,
  })
  .refine(
    ({ preDeploy, jobs, run, rollout }) =>
      (preDeploy ?? jobs ?? run.oneShot) === undefined || rollout.coordination !== 'local',
    {
      path: ['rollout', 'coordination'],
      message: `local coordination cannot be used with preDeploy or jobs, because they need the group's voters to decide which host runs them`,
    },
  )
  .superRefine((file, context) => {
    const run = { ...file.run, network: networkOf(file) }
    const problems = [
      ...portVariableProblems(run),
      ...domainProblems(run),
      ...(file.rollout.order === 'start-first' ? startFirstProblems(run) : []),
    ]
    for (const { path, message } of problems) context.addIssue({ code: 'custom', path: ['run', ...path], message })
    for (const problem of networkProblems(file)) context.addIssue({ code: 'custom', ...problem })
  })
  // Run these checks even if other settings are invalid, so that all errors are reported at once.
  .superRefine(checkVariables, { when: () => true })
  .superRefine(checkOrigin, { when: () => true })

function checkVariables(file: unknown, context: z.RefinementCtx): void {
  if (!isRecord(file) || !isRecord(file.run)) return
  const { secrets, env } = file.run
  const report = (path: PropertyKey[], message: string): void => context.addIssue({ code: 'custom', path, message })
  if (Array.isArray(secrets) && isRecord(env))
    for (const [at, name] of secrets.entries())
      if (Object.hasOwn(env, name))
        report(['run', 'secrets', at], `${name} is in both run.secrets and run.env; remove it from one of them`)
  for (const { path, name } of unknownVariables({ run: file.run, preDeploy: file.preDeploy, jobs: file.jobs }, [])) {
    const meant = nearest(name, settings.HOST_VARIABLES)
    const known = `the variables are ${settings.HOST_VARIABLES.join(', ')} and FLEET_TAG_<TAG>`
    report(path, `there is no variable \${${name}}; ${meant === undefined ? known : `did you mean \${${meant}}?`}`)
  }
}

/** The group and app that a deploy file targets, for one environment or for none. */
export interface Destination {
  readonly environment: string | undefined
  readonly group: string | undefined
  readonly layer: string | undefined
}

export interface DeployFile extends Omit<z.output<typeof deployFileSchema>, 'layer' | 'environments'> {
  readonly path: string
  /** The `source` setting, or the build context if the file uses `build`. */
  readonly source: string
  readonly layer: string
  /** The name of the environment whose overrides were applied, if any. */
  readonly environment: string | undefined
  /** The destinations of the variants that were not selected: the other environments, and the base settings. */
  readonly others: readonly Destination[]
  /** True if the environment overrides settings but inherits both the group and the app name. */
  readonly inheritsDestination: boolean
  /** The `run` section as stored in the manifest: without defaults, and without the names of secrets. */
  readonly written: Record<string, unknown>
  /** Every secret that the file uses: as a variable, in `${secret:NAME}` or as a file. */
  readonly usedSecrets: readonly string[]
  /** Warnings about values that may be interpreted differently than the author intended. */
  readonly warnings: readonly string[]
  /** Returns the location of a key as `FILE:LINE`. */
  placeOf(...keys: string[]): string
  /** Throws `bad-input`, with the line number, if a run setting is invalid for this source (program or container). */
  assertRunnable(isContainer: boolean): void
}

/**
 * Returns the path of the deploy file in the directory `place`, or undefined if there is none. If `place` is not a
 * directory, returns `place` itself.
 */
export async function findDeployFile(place: string): Promise<string | undefined> {
  const info = await stat(place).catch(() => undefined)
  if (info?.isDirectory() !== true) return place
  for (const name of [DEPLOY_FILE, 'deploy.yml'])
    if (await stat(join(place, name)).catch(() => undefined)) return join(place, name)
  return undefined
}

async function openDeployFile(place: string): Promise<{ path: string; yaml: YamlFile }> {
  const path = await findDeployFile(place)
  if (path === undefined)
    throw new FleetError(
      'bad-input',
      `there is no ${join(place, DEPLOY_FILE)}; write one with "fleetctl deploy --init"`,
    )
  const yaml = await openYaml(path)
  return { path, yaml }
}

const variantsIn = (yaml: YamlFile): Variant[] =>
  variantsOf(yaml, deployFileSchema).map(each => ({ ...each, value: withoutEmptyKeys(each.value) }))

/** Reads a deploy file and applies the overrides of `environment`. Also validates the other environments. */
export async function readDeployFile(place: string, environment?: string): Promise<DeployFile> {
  const { path, yaml } = await openDeployFile(place)
  return deployFileOf(path, yaml, environment)
}

/** Like `readDeployFile`, for settings that are in memory. Their relative paths start at the directory of `path`. */
export function deployFileOf(path: string, yaml: YamlFile, environment?: string): DeployFile {
  const variants = variantsIn(yaml).map(interpolated)
  const chosen = chooseVariant(path, variants, environment)
  const results = checkVariants(yaml, deployFileSchema, variants, chosen)
  for (const variant of results.keys()) assertFitsManifest(yaml, variant)
  const file = results.get(chosen)!
  const [base, ...environments] = variants as [Resolved, ...Resolved[]]
  const parsed = Object.fromEntries(environments.map(each => [each.environment, results.get(each)]))
  // Check run settings only for the environments that have the same `source` as the one being deployed. The check needs
  // to know whether the source is a container, and only this one source is opened.
  const ofSameSource = [...results]
    .filter(([variant, { source }]) => variant === chosen || (variant !== base && source === file.source))
    .map(([variant, { run }]) => ({
      ...variant,
      literals: [],
      value: { ...run, ...pick(writtenOf(variant), 'envTemplates', 'network', 'order', 'usesFleetPort', 'preDeploy') },
    }))
  return {
    ...file,
    path,
    source: file.source ?? file.build!.context,
    name: fullName(file),
    layer: file.layer ?? fullName(file),
    environment,
    others: variants.filter(variant => variant !== chosen).map(destinationOf),
    inheritsDestination: inheritsDestination(chosen, base),
    written: writtenOf(chosen),
    usedSecrets: secretsUsedBy(chosen),
    warnings: yaml.warningsFor(
      { ...(results.get(base) ?? (base.value as object)), environments: parsed },
      chosen.literals,
    ),
    placeOf: (...keys) => yaml.placeOf(chosen.locate(keys)),
    assertRunnable: isContainer => void checkVariants(yaml, runnableSchema(isContainer), ofSameSource, chosen),
  }
}

const pick = (record: Record<string, unknown>, ...keys: string[]): object =>
  Object.fromEntries(keys.map(key => [key, record[key]]))

type Resolved = Variant & Interpolated

function interpolated(variant: Variant): Resolved {
  const result = interpolate(variant.value, variant.locate)
  const text = secretsProblem(secretsUsedBy(result))
  const ofSecrets = text === undefined ? [] : [{ path: variant.locate(['run']), text: `run: ${text}` }]
  return { ...variant, ...result, problems: [...variant.problems, ...result.problems, ...ofSecrets] }
}

function writtenOf({ value, templates, secretsElsewhere }: Resolved): Record<string, unknown> {
  const {
    run: { secrets = [], network: _, ...run } = {},
    preDeploy,
    jobs,
    data,
    rollout,
  } = value as Record<string, Record<string, unknown>>
  const written: Record<string, unknown> = {
    ...run,
    ...(preDeploy && { preDeploy }),
    ...(jobs && { jobs }),
    ...(data && { data }),
  }
  if (usesFleetPort({ env: run.env ?? {}, secrets } as Parameters<typeof usesFleetPort>[0], written))
    written.usesFleetPort = true
  // The defaults are left out, so that hosts with an older fleetd accept them.
  const file = value as Parameters<typeof networkOf>[0]
  if (networkOf(file) === 'private') Object.assign(written, { network: 'private' }, file.stack && { stack: file.stack })
  if (rollout?.order === 'start-first') written.order = rollout.order
  if (secretsElsewhere.size > 0) written.secretReferences = [...secretsElsewhere]
  if (templates.length === 0) return written
  const only = (isTemplate: boolean): object =>
    Object.fromEntries(
      Object.entries(written.env as object).filter(([name]) => templates.includes(name) === isTemplate),
    )
  return { ...written, env: only(false), envTemplates: only(true) }
}

/** Throws if `run` exceeds the manifest size limit. Called before the source is read, which can take minutes. */
function assertFitsManifest(yaml: YamlFile, variant: Resolved): void {
  const text = `run is larger than ${LIMITS.manifest / 1024} KiB, the limit for a release; move large values into files that are deployed with the app`
  if (encode(writtenOf(variant)).byteLength > LIMITS.manifest)
    throw yaml.refusal([{ path: variant.locate(['run']), text }])
}

const destinationSchema = z.object({
  name: appName.optional(),
  layer: appName.optional(),
  stack: serviceName.optional(),
  group: fields.label.optional(),
})

function destinationOf({ environment, value }: Variant): Destination {
  const { name, layer, stack, group } = destinationSchema.safeParse(value).data ?? {}
  return { environment, group, layer: layer ?? (name && fullName({ name, stack })) }
}

const inheritsDestination = (variant: Variant, base: Variant): boolean =>
  !isDeepStrictEqual(variant.value, base.value) &&
  variant.locate(['group'])[0] === 'group' &&
  destinationOf(variant).layer === destinationOf(base).layer

/** Reads only the app and group of each environment, so that an error elsewhere in the file cannot block a rollback. */
export async function readDestinations(
  place: string,
  environment?: string,
): Promise<{ path: string; chosen: Destination; all: Destination[] }> {
  const { path, yaml } = await openDeployFile(place)
  const variants = variantsIn(yaml)
  const chosen = chooseVariant(path, variants, environment)
  // Look for invalid keys in the environment, because a misspelt "group" would silently select the top-level group.
  const unknown = yaml
    .attempt(deployFileSchema, chosen.value, chosen.locate)
    .problems.filter(({ path }) => path[0] === 'environments' && path.length === 3)
  const problems = [
    ...(inheritsDestination(chosen, variants[0]!) ? unknown : []),
    ...yaml.attempt(destinationSchema, chosen.value, chosen.locate).problems,
  ]
  if (problems.length > 0) throw yaml.refusal(problems)
  return { path, chosen: destinationOf(chosen), all: variants.map(destinationOf) }
}

/** Returns the group set in ./deploy.yaml. Returns undefined if `app` is given and the file is for a different app. */
export async function deployFileGroup(app?: string): Promise<string | undefined> {
  if ((await findDeployFile('.')) === undefined) return undefined
  // A mistake in the file must not prevent inspecting an app or rolling it back.
  const file = await readDeployFile('.').catch(() => undefined)
  return app === undefined || file?.layer === app ? file?.group : undefined
}

const runnableSchema = (isContainer: boolean): z.ZodType =>
  z.custom<RunSettings & { secrets: string[] }>().superRefine((run, context) => {
    for (const { path, message } of settings.runProblems(run, isContainer))
      context.addIssue({ code: 'custom', path: ['run', ...path], message })
    if (isContainer) return
    const report = (key: string, message: string): void =>
      context.addIssue({ code: 'custom', path: ['run', key], message })
    if (run.command === undefined && run.ingress === undefined)
      report(
        'command',
        'this setting is required unless the source is a container image; add a line such as "command: ./server --port 8080"',
      )
    for (const key of ['ports', 'volumes'] as const)
      if (run[key].length > 0)
        report(
          key,
          'this setting is only for containers; a program opens its ports itself, and keeps its data in $FLEET_DATA',
        )
    for (const [name, template] of Object.entries(run.envTemplates ?? {})) {
      const unset = unsetForProgram(template, run.secrets)
      const message = `${unset} is not in run.env or run.secrets, and a program inherits only ${settings.INHERITED_VARIABLES.join(', ')} from fleetd; give it a default with \${${unset}:-default}, or write $$ for a literal dollar sign`
      if (unset !== undefined) context.addIssue({ code: 'custom', path: ['run', 'env', name], message })
    }
    if (run.network === 'private' && run.order === 'start-first')
      for (const { path, message } of sharedCheckProblems(run))
        context.addIssue({ code: 'custom', path: ['run', ...path], message })
    if (run.healthcheck !== undefined)
      report('healthcheck', 'this setting is only for container images; use run.checks')
  })

function unknownVariables(value: unknown, path: PropertyKey[]): { path: PropertyKey[]; name: string }[] {
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, item]) =>
      unknownVariables(item, [...path, Array.isArray(value) ? Number(key) : key]),
    )
  const known: readonly string[] = settings.HOST_VARIABLES
  return (typeof value === 'string' ? settings.variablesIn(value) : [])
    .filter(name => !known.includes(name) && !settings.isTagVariable(name))
    .map(name => ({ path, name }))
}

/** Keys whose absence means something else: the app would go to every host, or be no ingress. */
export const NEVER_DROPPED = ['placement', 'ingress']

/** Removes keys with empty values. */
function withoutEmptyKeys(file: unknown): unknown {
  const tidy = (section: unknown): unknown =>
    isRecord(section)
      ? Object.fromEntries(
          Object.entries(section).filter(([key, value]) => value !== null || NEVER_DROPPED.includes(key)),
        )
      : section
  const top = tidy(file)
  return isRecord(top) ? { ...top, run: tidy(top.run) } : top
}
