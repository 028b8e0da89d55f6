import type { Digest, Manifest } from '../../../protocol/index.ts'
import { findEarlierImage } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type Measured, measureOnce, openSource } from '../../images/build/index.ts'
import { selectionOf } from '../../images/build/selection.ts'
import type { DeployFile } from '../file.ts'
import { warn } from '../preflight.ts'
import { isTree, locateTree } from '../source.ts'

const EXCLUDED_BY_0_2 = ['.git', '/.env', '/.env.*']

/** The release that 0.2 made of this deploy file, if it is among `namesakes`. Its content is not uploaded again. */
export async function deployedEarlier(
  context: Context,
  file: DeployFile,
  manifest: Manifest,
  namesakes: readonly Digest[],
): Promise<{ manifest: Manifest; measured: Measured } | undefined> {
  if (!(await isTree(file))) return undefined
  const earlier = await findEarlierImage({
    manifest,
    namesakes,
    wasUpgradedFromFirst: false,
    async measure(packing) {
      const { root, exclude } = await locateTree(file)
      const select = selectionOf([...EXCLUDED_BY_0_2, ...exclude], file.include)
      return measureOnce(context, await openSource(root, { kind: 'tree', select, ...packing }, context.signal))
    },
  })
  if (earlier === undefined) return undefined
  warn(context, earlier.warning)
  return { manifest: earlier.manifest, measured: { fields: earlier.manifest, stored: earlier.digest } }
}
