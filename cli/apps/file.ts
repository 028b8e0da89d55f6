import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import {
  encode,
  FleetError,
  fields,
  LIMITS,
  nearest,
  type RunSettings,
  secretName,
  settings,
  storedAppName,
} from '../../protocol/index.ts'
import { openYaml } from '../input/yaml-file.ts'
import { planFileSchema } from '../rollouts/plan/file.ts'
import { buildSection, checkOrigin } from './build-section.ts'
import { placementSection } from './placement.ts'

export const DEPLOY_FILE = 'deploy.yaml'

const { isRecord } = settings

const appName = z.string().overwrite(storedAppName).pipe(fields.label)
const patterns = z.array(z.string().min(1)).max(1024).default([])

const deployFileSchema = z
  .strictObject({
    name: appName,
    layer: appName.optional(),
    group: fields.label.optional(),
    source: z.string().min(1).optional(),
    build: buildSection.optional(),
    exclude: patterns,
    include: patterns,
    run: settings.runSchema
      .extend({ secrets: z.array(secretName).max(LIMITS.releaseSecrets).default([]) })
      .prefault({}),
    placement: placementSection.optional(),
    rollout: planFileSchema.omit({ layer: true, image: true, group: true }).prefault({}),
  })
  .refine(({ placement, rollout }) => placement === undefined || rollout.select === undefined, {
    path: ['rollout', 'select'],
    message: 'it cannot be used with placement; move its patterns to placement.tags',
  })
  .refine(({ placement, rollout }) => placement === undefined || rollout.coordination !== 'local', {
    path: ['rollout', 'coordination'],
    message: 'local cannot be used with placement, which needs the voters',
  })
  // Also when other settings are invalid, so that all errors are reported at once.
  .superRefine(checkVariables, { when: () => true })
  .superRefine(checkOrigin, { when: () => true })

function checkVariables(file: unknown, context: z.RefinementCtx): void {
  if (!isRecord(file) || !isRecord(file.run)) return
  const { secrets, env } = file.run
  const report = (path: PropertyKey[], message: string): void => context.addIssue({ code: 'custom', path, message })
  if (Array.isArray(secrets) && isRecord(env))
    for (const [at, name] of secrets.entries())
      if (Object.hasOwn(env, name)) report(['run', 'secrets', at], `${name} is in run.env too; remove one of them`)
  for (const { path, name } of unknownVariables(file.run, ['run'])) {
    const meant = nearest(name, settings.HOST_VARIABLES)
    const known = `the variables are ${settings.HOST_VARIABLES.join(', ')} and FLEET_TAG_<TAG>`
    report(path, `there is no variable \${${name}}; ${meant === undefined ? known : `did you mean \${${meant}}?`}`)
  }
}

export interface DeployFile extends Omit<z.output<typeof deployFileSchema>, 'layer'> {
  readonly path: string
  /** With `build`, its context. */
  readonly source: string
  readonly layer: string
  /** `run` as it goes into the manifest: without defaults, and without the names of secrets. */
  readonly written: Record<string, unknown>
  /** Values that are not used as they were written. */
  readonly warnings: readonly string[]
  /** `FILE:LINE` of a key. */
  placeOf(...keys: string[]): string
  /** Throws `bad-input` at the line of a setting that does not suit the kind of source. */
  assertRunnable(isContainer: boolean): void
}

/** The deploy file of a directory, or the file itself. Undefined if the directory has none. */
export async function findDeployFile(place: string): Promise<string | undefined> {
  const info = await stat(place).catch(() => undefined)
  if (info?.isDirectory() !== true) return place
  for (const name of [DEPLOY_FILE, 'deploy.yml'])
    if (await stat(join(place, name)).catch(() => undefined)) return join(place, name)
  return undefined
}

export async function readDeployFile(place: string): Promise<DeployFile> {
  const path = await findDeployFile(place)
  if (path === undefined)
    throw new FleetError(
      'bad-input',
      `there is no ${join(place, DEPLOY_FILE)}; write one with "fleetctl deploy --init"`,
    )
  const yaml = await openYaml(path)
  const given = withoutEmptyKeys(yaml.valueFor(deployFileSchema))
  const file = yaml.check(deployFileSchema, given)
  const { secrets: _, ...written } = (given as { run?: Record<string, unknown> }).run ?? {}
  // The manifest holds them. It is complete only after the source was read, which can take minutes.
  if (encode(written).byteLength > LIMITS.manifest)
    throw new FleetError(
      'bad-input',
      `${yaml.placeOf(['run'])}: run is larger than ${LIMITS.manifest / 1024} KiB, the limit for a release; move large values into files of the source`,
    )
  return {
    ...file,
    path,
    source: file.source ?? file.build!.context,
    layer: file.layer ?? file.name,
    written,
    warnings: yaml.warningsFor(file),
    placeOf: (...keys) => yaml.placeOf(keys),
    assertRunnable: isContainer => void yaml.check(runnableSchema(isContainer), file.run),
  }
}

/** The group that the current directory's deploy file names, if it is about `app` or no app is given. */
export async function deployFileGroup(app?: string): Promise<string | undefined> {
  if ((await findDeployFile('.')) === undefined) return undefined
  // A mistake in the file must not prevent inspecting an app or rolling it back.
  const file = await readDeployFile('.').catch(() => undefined)
  return app === undefined || file?.layer === app ? file?.group : undefined
}

const runnableSchema = (isContainer: boolean): z.ZodType =>
  z.custom<RunSettings>().superRefine((run, context) => {
    if (isContainer) return
    const report = (key: string, message: string): void =>
      context.addIssue({ code: 'custom', path: ['run', key], message })
    if (run.command === undefined)
      report('command', 'it is required for a program, as in "command: ./server --port 8080"')
    for (const key of ['ports', 'volumes'] as const)
      if (run[key].length > 0)
        report(key, 'only a container has them; a program opens its ports itself, and keeps its data in $FLEET_DATA')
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

/** A key with nothing after it counts as absent, except where that could lift a restriction. */
function withoutEmptyKeys(file: unknown): unknown {
  const tidy = (section: unknown): unknown =>
    isRecord(section)
      ? Object.fromEntries(Object.entries(section).filter(([key, value]) => value !== null || key === 'placement'))
      : section
  const top = tidy(file)
  return isRecord(top) ? { ...top, run: tidy(top.run) } : top
}
