// Earlier releases pack some sources differently. A script that builds one version again must get the image that it got
// before the upgrade, or the version would name two images.
import type { Digest } from '../ids.ts'
import { sha256 } from '../keys.ts'
import { encodeManifest, type Manifest } from '../manifest.ts'

/** How an earlier release packs a source, as options for reading it. */
export interface EarlierPacking {
  readonly keepCredentials: true
  readonly dropMetadata: boolean
}

const PACKING_0_2: EarlierPacking = { keepCredentials: true, dropMetadata: false }
export const PACKING_0_1: EarlierPacking = { keepCredentials: true, dropMetadata: true }

export interface EarlierImage {
  readonly digest: Digest
  readonly manifest: Manifest
  /** Says how it differs from the image that would be built today. */
  readonly warning: string
}

export interface EarlierSearch {
  /** The image as it is built today. */
  readonly manifest: Manifest
  /** The images that have its name and version already. */
  readonly namesakes: readonly Digest[]
  /** False where 0.1 has never run. There, a change of modes alone makes a new image. */
  readonly wasUpgradedFromFirst: boolean
  /** Reads the source again, and stores nothing. */
  measure(packing: EarlierPacking): Promise<Pick<Manifest, 'size' | 'chunks' | 'index'>>
}

/** The image that an earlier release built from the same source, unless today's image exists too. */
export async function findEarlierImage(search: EarlierSearch): Promise<EarlierImage | undefined> {
  const { manifest: current, namesakes } = search
  if (current.kind !== 'tree' || namesakes.length === 0 || namesakes.includes(digestOf(current))) return undefined
  for (const packing of search.wasUpgradedFromFirst ? [PACKING_0_1, PACKING_0_2] : [PACKING_0_2]) {
    const { size, chunks, index } = await search.measure(packing)
    const manifest = { ...current, size, chunks, index }
    const digest = digestOf(manifest)
    if (!namesakes.includes(digest)) continue
    const kept = `${current.name}:${current.version} was built from these files by an earlier release, and is kept as it is`
    const warning =
      size === current.size
        ? `${kept}: its private files are readable by all, and its bytecode is stale; use another --version to change that`
        : `${kept}: it still holds the keys or .env files that are now left out; replace them, and use another --version`
    return { digest, manifest, warning }
  }
  return undefined
}

const digestOf = (manifest: Manifest): Digest => sha256(encodeManifest(manifest))
