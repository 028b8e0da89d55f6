// Layers whose image is the host's operating system.
import type { Digest } from './ids.ts'
import type { LayerStatus } from './statements/member.ts'

/**
 * Stands for the system that a host had before fleetd installed one, where a plan or a rollback needs an image. No
 * manifest has this digest, and a layer that runs it reports no image.
 */
export const INSTALLED_SYSTEM = '0'.repeat(64) as Digest

/** The name of an image whose manifest is not at hand. */
export const shortNameOf = (image: Digest): string =>
  image === INSTALLED_SYSTEM ? 'the installed system' : image.slice(0, 12)

/** A system without an image is not empty: it runs what the host was installed with. */
export const runsNothing = ({ digest, wholeHost }: Pick<LayerStatus, 'digest' | 'wholeHost'>): boolean =>
  digest === null && wholeHost !== true

/** What a layer runs, for people. */
export const runningName = (layer: Pick<LayerStatus, 'version' | 'digest' | 'wholeHost'>): string =>
  layer.version ?? (runsNothing(layer) ? 'nothing' : shortNameOf(layer.digest ?? INSTALLED_SYSTEM))
