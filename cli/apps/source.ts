import { realpath, stat } from 'node:fs/promises'
import { dirname, relative, resolve } from 'node:path'
import { FleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { isContainerSource, openContainer } from '../images/build/container/index.ts'
import { deploySelection } from '../images/build/deploy-selection.ts'
import { type Content, type Measured, measure, measureStored, openSource } from '../images/build/index.ts'
import { fleetKeys } from '../trust/authority.ts'
import type { DeployFile } from './file.ts'
import { imageTargetOf } from './image-target.ts'
import { packageUse } from './legacy/unpacked-package.ts'
import { warn } from './preflight.ts'

/** An image that the fleet has already, such as one that was pushed to its registry. */
const IN_FLEET = 'fleet://'

export const isInFleet = (source: string): boolean => source.startsWith(IN_FLEET)

/** Reads and hashes the source of a deploy file, and lets `use` upload it before its temporary files are removed. */
export async function withSource<T>(
  context: Context,
  file: DeployFile,
  group: string,
  use: (measured: Measured) => Promise<T>,
): Promise<T> {
  const { source } = file
  if (isInFleet(source)) {
    const measured = await measureStored(context, source.slice(IN_FLEET.length))
    file.assertRunnable(measured.fields.kind === 'oci')
    return use(measured)
  }
  file.assertRunnable(isContainerSource(source))
  const content = isContainerSource(source)
    ? await openContainer(context, source, dirname(file.path), await imageTargetOf(context, file, group))
    : await openTree(context, file)
  try {
    const measured = await measure(context, content)
    for (const warning of content.warnings) warn(context, warning)
    return await use(measured)
  } finally {
    await content.close()
  }
}

/** The path of a source on this machine, and the patterns that the deploy file excludes from it. */
export async function locateTree({ path, source, exclude }: DeployFile): Promise<{ root: string; exclude: string[] }> {
  const root = resolve(dirname(path), source)
  if ((await stat(root).catch(() => undefined)) === undefined) {
    const remedy = source.includes(':')
      ? `for a container image write docker://${source} or ${IN_FLEET}${source}`
      : 'build it first, or correct the path'
    throw new FleetError('bad-input', `${path}: source: there is no ${root}; ${remedy}`)
  }
  // The deploy file stays out too, so that a change of settings alone moves no content.
  const itself = relative(await realpath(root), await realpath(path))
  const own = itself.startsWith('../') || itself === '' ? [] : [`/${itself.replaceAll(/[\\*?[\]]/g, '\\$&')}`]
  return { root, exclude: [...own, ...exclude] }
}

async function openTree(context: Context, file: DeployFile): Promise<Content> {
  const { root, exclude } = await locateTree(file)
  const { select, isWanted, notices } = deploySelection(exclude, file.include)
  const { keepsPackages, warnings } = await packageUse(root, file.run)
  const content = await openSource(
    root,
    { kind: 'tree', select, isWanted, keepsPackages, isFleetKey: fleetKeys(context) },
    context.signal,
  )
  return { ...content, warnings: [...notices(), ...warnings, ...content.warnings] }
}
