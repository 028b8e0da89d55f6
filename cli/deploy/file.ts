import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type Document, isCollection, isPair, isScalar, visit } from 'yaml'
import * as z from 'zod'
import { FleetError, fields, LIMITS, nearest, type RunSettings, secretName, settings } from '../../protocol/index.ts'
import { planFileSchema } from '../signing/plan-file.ts'
import { openYaml, plainValue } from '../signing/yaml-file.ts'

export const DEPLOY_FILE = 'deploy.yaml'

const patterns = z.array(z.string().min(1)).max(1024).default([])

const deployFileSchema = z
  .strictObject({
    name: fields.label,
    layer: fields.label.optional(),
    group: fields.label.optional(),
    source: z.string().min(1),
    exclude: patterns,
    include: patterns,
    run: settings.runSchema
      .extend({ secrets: z.array(secretName).max(LIMITS.releaseSecrets).default([]) })
      .prefault({}),
    rollout: planFileSchema.omit({ layer: true, image: true, group: true }).prefault({}),
  })
  .superRefine(({ run }, context) => {
    const report = (path: PropertyKey[], message: string): void => context.addIssue({ code: 'custom', path, message })
    for (const [at, name] of run.secrets.entries())
      if (Object.hasOwn(run.env, name)) report(['run', 'secrets', at], `${name} is in run.env too; remove one of them`)
    for (const { path, name } of unknownVariables(run, ['run'])) {
      const meant = nearest(name, settings.HOST_VARIABLES)
      const known = `the variables are ${settings.HOST_VARIABLES.join(', ')} and FLEET_TAG_<TAG>`
      report(path, `there is no variable \${${name}}; ${meant === undefined ? known : `did you mean \${${meant}}?`}`)
    }
  })

export interface DeployFile extends Omit<z.output<typeof deployFileSchema>, 'layer'> {
  readonly path: string
  readonly layer: string
  /** `run` as it goes into the manifest: without defaults, and without the names of secrets. */
  readonly written: Record<string, unknown>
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
  keepAsWritten(yaml.document)
  const given = withShorthands(plainValue(yaml.document, path))
  const file = yaml.check(deployFileSchema, given)
  const { secrets: _, ...written } = (given as { run?: Record<string, unknown> }).run ?? {}
  return {
    ...file,
    path,
    layer: file.layer ?? file.name,
    written,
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

const TEXT_SETTINGS = [
  'name',
  'layer',
  'group',
  'source',
  'exclude',
  'include',
  'run.env',
  'run.command',
  'run.user',
  'run.writable',
  'rollout.select',
]

/** In a text field, `8080`, `1.10`, `007` and `true` keep the exact text that was typed. */
function keepAsWritten(document: Document): void {
  for (const setting of TEXT_SETTINGS) {
    const node = document.getIn(setting.split('.'), true)
    if (isScalar(node) && node.value !== null) node.value = typeof node.value === 'string' ? node.value : node.source
    if (!isCollection(node)) continue
    visit(node, {
      Scalar(key, scalar, above) {
        const isKey = key === 'key' && isPair(above.at(-1))
        if (!isKey && typeof scalar.value !== 'string') scalar.value = scalar.source ?? ''
      },
    })
  }
}

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** Accepts a key with nothing after it, one item where a list is expected, and `env` as a list of NAME=VALUE. */
function withShorthands(file: unknown): unknown {
  const tidy = (section: unknown, lists: readonly string[]): unknown => {
    if (!isRecord(section)) return section
    const present = Object.entries(section).filter(([, value]) => value !== null)
    return Object.fromEntries(present.map(([key, value]) => [key, lists.includes(key) ? [value].flat() : value]))
  }
  const top = tidy(file, ['exclude', 'include'])
  if (!isRecord(top)) return top
  const run = tidy(top.run, ['secrets', 'writable', 'checks', 'ports', 'volumes'])
  if (isRecord(run) && Array.isArray(run.env) && run.env.every(item => typeof item === 'string' && item.includes('=')))
    run.env = Object.fromEntries(
      run.env.map((item: string) => [item.slice(0, item.indexOf('=')), item.slice(item.indexOf('=') + 1)]),
    )
  return { ...top, run, rollout: tidy(top.rollout, ['window']) }
}
