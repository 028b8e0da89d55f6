import {
  type ChunkRef,
  type EarlierImage,
  encodeIndex,
  findEarlierImage,
  type Manifest,
  sha256,
} from '../../../protocol/index.ts'
import { run as readSource } from '../build.job.ts'
import type { ImageCatalog } from '../store.ts'

/** Finds a stored image that an older fleetd built from `path`, with the same name and version as `manifest`. */
export function builtEarlier(
  store: ImageCatalog,
  { path, wasUpgradedFromFirst = false }: { readonly path: string; readonly wasUpgradedFromFirst?: boolean },
  manifest: Manifest,
  signal: AbortSignal,
): Promise<EarlierImage | undefined> {
  const namesakes = store
    .images()
    .filter(({ manifest: { name, version } }) => name === manifest.name && version === manifest.version)
  return findEarlierImage({
    manifest,
    namesakes: namesakes.map(({ digest }) => digest),
    wasUpgradedFromFirst,
    async measure(packing) {
      const refs: ChunkRef[] = []
      await readSource({ path, kind: 'tree', packing }, { store: async batch => void refs.push(...batch) }, signal)
      const size = refs.reduce((sum, { length }) => sum + length, 0)
      return { size, chunks: refs.length, index: sha256(encodeIndex(refs)) }
    },
  })
}
