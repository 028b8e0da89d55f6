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

/** What a layer runs, for people. */
export const runningName = ({
  version,
  digest,
  wholeHost,
}: Pick<LayerStatus, 'version' | 'digest' | 'wholeHost'>): string =>
  version ?? (digest === null && wholeHost !== true ? 'nothing' : shortNameOf(digest ?? INSTALLED_SYSTEM))
