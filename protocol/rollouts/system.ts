// Layers whose image is the host's operating system.
import type { Digest } from '../identity/ids.ts'
import type { LayerStatus } from '../statements/member.ts'

/**
 * A placeholder digest for the host's original operating system, used where a plan or a rollback needs an image. No
 * manifest has this digest, and a layer that runs the original system reports no image.
 */
export const INSTALLED_SYSTEM = '0'.repeat(64) as Digest

/** Returns a display name for an image whose manifest is not available. */
export const shortNameOf = (image: Digest): string =>
  image === INSTALLED_SYSTEM ? 'the installed system' : image.slice(0, 12)

/**
 * Whether a layer runs nothing. Always false for a system layer, which runs the host's original operating system if it
 * has no image.
 */
export const runsNothing = ({ digest, wholeHost }: Pick<LayerStatus, 'digest' | 'wholeHost'>): boolean =>
  digest === null && wholeHost !== true

/** Returns a display name for the image that a layer runs. */
export const runningName = (layer: Pick<LayerStatus, 'version' | 'digest' | 'wholeHost'>): string =>
  layer.version ?? (runsNothing(layer) ? 'nothing' : shortNameOf(layer.digest ?? INSTALLED_SYSTEM))
