import { realpath, stat } from 'node:fs/promises'
import { dirname, relative, resolve } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { isContainerSource, openContainer } from '../../images/build/container/index.ts'
import { locateImage } from '../../images/build/container/local.ts'
import { deploySelection } from '../../images/build/deploy-selection.ts'
import {
  type Content,
  type Measured,
  type MeasureOptions,
  measure,
  measureStored,
  openSource,
} from '../../images/build/index.ts'
import { fleetKeys } from '../../trust/authority.ts'
import { buildImage } from '../deploy/build.ts'
import { imageTargetOf } from '../deploy/image-facts.ts'
import { warn } from '../deploy/preflight.ts'
import { packageUse } from '../legacy/unpacked-package.ts'
import type { DeployFile } from './file.ts'
import { DEPLOY_SCHEMA } from './schema-name.ts'

/** The `source` prefix for an image that is already in the fleet, such as one pushed to the fleet's registry. */
const IN_FLEET = 'fleet://'

/**
 * Matches a container image name. The name must have a tag, a digest or a `localhost/` prefix, so that the path of a
 * missing directory is not mistaken for an image.
 */
const IMAGE_NAME = /^(?=localhost\/|.*:[^/]+$)[a-z0-9][\w.:/@-]*$/

const isInFleet = (source: string): boolean => source.startsWith(IN_FLEET)

/** Whether `source` names a container image. An existing path of the same name takes precedence. */
const isImageName = async ({ path, source }: DeployFile): Promise<boolean> =>
  IMAGE_NAME.test(source) && (await stat(resolve(dirname(path), source)).catch(() => undefined)) === undefined

/** Whether the source is a directory, an archive or an executable on this machine. */
export const isTree = async (file: DeployFile): Promise<boolean> =>
  file.build === undefined && !isInFleet(file.source) && !isContainerSource(file.source) && !(await isImageName(file))

export interface Source {
  readonly measured: Measured
  /** Removes the temporary files, after which the source cannot be uploaded. */
  close(): Promise<void>
}

type SourceOptions = { readonly group: string } & MeasureOptions

const mountsSources = ({ run }: DeployFile): boolean => run.files?.some(({ source }) => source !== undefined) === true

/** Deploy files with the same key have the same container image, so one `readSource` serves them all. */
export const sourceKeyOf = (file: DeployFile): string =>
  JSON.stringify([
    resolve(dirname(file.path)),
    file.build ?? file.source,
    isInFleet(file.source) && mountsSources(file),
  ])

/** Reads and hashes a deploy file's source, without the files that it mounts. The caller closes it. */
export async function readSource(
  context: Context,
  file: DeployFile,
  { group, ...options }: SourceOptions,
): Promise<Source> {
  const { source } = file
  if (isInFleet(source)) {
    const measured = await measureStored(context, source.slice(IN_FLEET.length), mountsSources(file))
    file.assertRunnable(measured.fields.kind === 'oci')
    return { measured, close: async () => undefined }
  }
  const isProgram = await isTree(file)
  file.assertRunnable(!isProgram)
  const content = isProgram
    ? await openTree(context, file)
    : await openContainer(
        context,
        await containerSource(context, file),
        dirname(file.path),
        await imageTargetOf(context, file, group),
      )
  let closed: Promise<void> | undefined
  const close = (): Promise<void> => (closed ??= content.close())
  try {
    const measured = await measure(context, content, options)
    for (const warning of content.warnings) warn(context, warning)
    return { measured, close }
  } catch (error) {
    await close()
    throw error
  }
}

/** Calls `use` with a deploy file's source. Removes the temporary files unless `use` already has. */
export async function withSource<T>(
  context: Context,
  file: DeployFile,
  options: SourceOptions,
  use: (measured: Measured, close: Source['close']) => Promise<T>,
): Promise<T> {
  const { measured, close } = await readSource(context, file, options)
  try {
    return await use(measured, close)
  } finally {
    await close()
  }
}

/** Returns the container source with a transport prefix such as `docker://`, first running any configured build. */
async function containerSource(context: Context, file: DeployFile): Promise<string> {
  const { path, source, build } = file
  if (build !== undefined) return buildImage(context, file, build)
  if (isContainerSource(source)) return source
  const found = await locateImage(context, source)
  if ('source' in found) return found.source
  throw new FleetError(
    'bad-input',
    `${path}: source: ${source} is neither a path nor a local image (${found.absence}); ` +
      `for an image in a registry write docker://${source} or ${IN_FLEET}${source}`,
  )
}

/** The path of a source on this machine, and the patterns that the deploy file excludes from it. */
export async function locateTree({ path, source, exclude }: DeployFile): Promise<{ root: string; exclude: string[] }> {
  const root = resolve(dirname(path), source)
  if ((await stat(root).catch(() => undefined)) === undefined) {
    const remedy = source.includes(':')
      ? `if you meant a container image, write docker://${source} or ${IN_FLEET}${source}`
      : 'build the source first, or correct the path; a local container image needs its tag, as in shop:latest'
    throw new FleetError('bad-input', `${path}: source: there is no file or directory ${root}; ${remedy}`)
  }
  // Exclude the deploy file too, so that changing only settings requires no content transfer.
  const itself = relative(await realpath(root), await realpath(path))
  return { root, exclude: [...patternFor(itself), ...exclude] }
}

/** The pattern that matches just this relative path. There is none for a path outside the directory. */
export const patternFor = (path: string): string[] =>
  path.startsWith('../') || path === '' ? [] : [`/${path.replaceAll(/[\\*?[\]]/g, '\\$&')}`]

async function openTree(context: Context, file: DeployFile): Promise<Content> {
  const { root, exclude } = await locateTree(file)
  const { select, isWanted, notices } = deploySelection([DEPLOY_SCHEMA, ...exclude], file.include)
  const { keepsPackages, warnings } = await packageUse(root, file.run)
  const content = await openSource(
    root,
    { kind: 'tree', select, isWanted, keepsPackages, isFleetKey: fleetKeys(context), env: context.terminal.env },
    context.signal,
  )
  return { ...content, warnings: [...notices(), ...warnings, ...content.warnings] }
}
