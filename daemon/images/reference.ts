import { FleetError, hasSameFiles } from '../../protocol/index.ts'
import type { StoredImage } from '../../rollout/index.ts'

/**
 * Picks the intended image among the matches for a reference, or throws `conflict` if the reference is ambiguous. If
 * all matches are releases of the same files, the error's `sameFiles` holds the digest of one of them, for callers that
 * need only the files.
 */
export function theImageMeant(reference: string, matches: readonly StoredImage[]): StoredImage {
  const [first, ...others] = matches as [StoredImage, ...StoredImage[]]
  const areSameFiles = others.every(({ manifest }) => hasSameFiles(manifest, first.manifest))
  // Prefer a plain image to the releases made from it. Otherwise deploying an image would make its name ambiguous.
  const plain = matches.filter(({ manifest }) => manifest.release === undefined)
  if (others.length === 0) return first
  if (areSameFiles && plain.length === 1) return plain[0]!
  const digests = matches.map(({ digest }) => digest.slice(0, 12)).join(', ')
  const ambiguous = `image reference ${JSON.stringify(reference)} is ambiguous: it matches ${digests}`
  if (!areSameFiles || plain.length > 0) throw new FleetError('conflict', `${ambiguous}; give a digest`)
  throw new FleetError(
    'conflict',
    `${ambiguous}, which are releases of the same files with different settings or secrets; give a digest, as shown by "fleetctl status --format json"`,
    { detail: { sameFiles: first.digest } },
  )
}
