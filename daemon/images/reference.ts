import { FleetError, hasSameFiles } from '../../protocol/index.ts'
import type { StoredImage } from '../../rollout/index.ts'

/**
 * The image that a reference means, of one or more that match it. Throws `conflict` if it is ambiguous. If they are all
 * releases of the same files, the error's `sameFiles` is one of them, for a caller that needs only the files.
 */
export function theImageMeant(reference: string, matches: readonly StoredImage[]): StoredImage {
  const [first, ...others] = matches as [StoredImage, ...StoredImage[]]
  const areSameFiles = others.every(({ manifest }) => hasSameFiles(manifest, first.manifest))
  // Deploying an image under its own name and version must not take that name away from it.
  const plain = matches.filter(({ manifest }) => manifest.release === undefined)
  if (others.length === 0) return first
  if (areSameFiles && plain.length === 1) return plain[0]!
  const digests = matches.map(({ digest }) => digest.slice(0, 12)).join(', ')
  const ambiguous = `image reference ${JSON.stringify(reference)} is ambiguous: it matches ${digests}`
  if (!areSameFiles || plain.length > 0) throw new FleetError('conflict', `${ambiguous}; give a digest`)
  throw new FleetError(
    'conflict',
    `${ambiguous}, which are releases of the same files with other settings or secrets; give a digest, as in "fleetctl status --format json"`,
    { detail: { sameFiles: first.digest } },
  )
}
