import { findEarlierImage, type Manifest } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type Measured, measureOnce, openSource } from '../../images/build/index.ts'
import { selectionOf } from '../../images/build/selection.ts'
import { warn } from '../deploy/preflight.ts'
import type { Namesake } from '../deploy/versions.ts'
import type { DeployFile } from '../file/file.ts'
import { isTree, locateTree } from '../file/source.ts'
import { packageUse } from './unpacked-package.ts'

const EXCLUDED_BY_0_2 = ['.git', '/.env', '/.env.*']

/**
 * Finds the release that fleetctl 0.2 built from this deploy file, so that it can be reused without an upload.
 * `namesakes` are the existing images with the same name and version.
 */
export async function deployedEarlier(
  context: Context,
  file: DeployFile,
  manifest: Manifest,
  namesakes: readonly Namesake[],
): Promise<{ manifest: Manifest; measured: Measured } | undefined> {
  // The search below rereads the source, to check whether fleetctl 0.2 packed the same files differently. Skip it
  // unless an existing image's content differs from this build's.
  if (namesakes.every(({ hasOtherFiles }) => !hasOtherFiles)) return undefined
  if (!(await isTree(file))) return undefined
  const earlier = await findEarlierImage({
    manifest,
    namesakes: namesakes.map(({ digest }) => digest),
    wasUpgradedFromFirst: false,
    async measure(packing) {
      const { root, exclude } = await locateTree(file)
      const select = selectionOf([...EXCLUDED_BY_0_2, ...exclude], file.include)
      const { keepsPackages } = await packageUse(root, file.run)
      const options = { kind: 'tree', select, keepsPackages, ...packing } as const
      return measureOnce(context, await openSource(root, options, context.signal))
    },
  })
  if (earlier === undefined) return undefined
  warn(context, earlier.warning)
  return { manifest: earlier.manifest, measured: { fields: earlier.manifest, stored: earlier.digest } }
}
