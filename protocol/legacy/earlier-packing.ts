// Earlier fleetd versions pack some sources differently. Rebuilding an existing image version after an upgrade must
// give the same image as before, or one version would name two images.
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { encodeManifest, type Manifest } from '../images/manifest.ts'

/** The options that reproduce how an earlier fleetd version packed a source. */
export interface EarlierPacking {
  readonly keepCredentials: true
  readonly dropMetadata: boolean
}

const PACKING_0_2: EarlierPacking = { keepCredentials: true, dropMetadata: false }
export const PACKING_0_1: EarlierPacking = { keepCredentials: true, dropMetadata: true }

export interface EarlierImage {
  readonly digest: Digest
  readonly manifest: Manifest
  /** Describes how this image differs from the one that the current fleetd would build. */
  readonly warning: string
}

export interface EarlierSearch {
  /** The manifest of the image as the current fleetd builds it. */
  readonly manifest: Manifest
  /** The existing images with the same name and version. */
  readonly namesakes: readonly Digest[]
  /**
   * Whether fleetd 0.1 has ever run on this host. Only then is the source also packed as 0.1 did it, without file
   * modes, to look for a matching image. On other hosts, a source that differs only in file modes counts as a new
   * image.
   */
  readonly wasUpgradedFromFirst: boolean
  /** Reads the source again and measures the image that `packing` would produce, without storing it. */
  measure(packing: EarlierPacking): Promise<Pick<Manifest, 'size' | 'chunks' | 'index'>>
}

/**
 * Finds the image that an earlier fleetd version built from the same source. Returns undefined if the image that the
 * current version would build is already stored.
 */
export async function findEarlierImage(search: EarlierSearch): Promise<EarlierImage | undefined> {
  const { manifest: current, namesakes } = search
  if (current.kind !== 'tree' || namesakes.length === 0 || namesakes.includes(digestOf(current))) return undefined
  for (const packing of search.wasUpgradedFromFirst ? [PACKING_0_1, PACKING_0_2] : [PACKING_0_2]) {
    const { size, chunks, index } = await search.measure(packing)
    const manifest = { ...current, size, chunks, index }
    const digest = digestOf(manifest)
    if (!namesakes.includes(digest)) continue
    const kept = `${current.name}:${current.version} was built from these files by an earlier version of fleetd, so that image is reused`
    const warning =
      size === current.size
        ? `${kept}: it lacks the files' permissions and timestamps, so all users can read its private files; build with a new --version to fix that`
        : `${kept}: it still holds keys or .env files, which fleetd now leaves out; rotate those credentials, and build with a new --version`
    return { digest, manifest, warning }
  }
  return undefined
}

const digestOf = (manifest: Manifest): Digest => sha256(encodeManifest(manifest))
