import { type Digest, FleetError, type ImageCopies, toFleetError } from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'
import type { ImageDeps } from '../deps.ts'

const LOOKUP_TIMEOUT_MS = 30_000
/** How long to wait for a member to advertise that it has an image. News of a new image takes a while to spread. */
const OFFER_TIMEOUT_MS = 30_000
/**
 * The delay between checks for a member that offers the image: the fraction `share` of the time waited so far, clamped
 * between `minMs` and `maxMs`.
 */
const OFFER_POLL = { share: 0.1, minMs: 10, maxMs: 250 } as const

/**
 * Resolves an image reference without fetching any chunks. Other members are asked only if the image is not on this
 * host and the reference is a full digest or a registry tag.
 */
export async function findInFleet(images: Images, reference: string, signal: AbortSignal): Promise<StoredImage> {
  const digest = /^[0-9a-f]{64}$/.test(reference) ? (reference as Digest) : images.tagged(reference)
  if (digest === undefined) return images.resolve(reference)
  const known = images.get(digest)
  if (known !== undefined) return known
  const limit = timeLimit(LOOKUP_TIMEOUT_MS, signal)
  try {
    return await images.learn(digest, limit)
  } catch (error) {
    if (!limit.aborted || signal.aborted) throw error
    throw new FleetError('unavailable', `no reachable member has image ${reference}; push or build it again`)
  }
}

export const nameOfImage = ({ digest, manifest: { name, version } }: StoredImage) => ({ digest, name, version })

/** Waits until the image is known here or a member offers it. Throws `unavailable` on timeout. */
export async function waitForOffer(images: Images, image: Digest, signal: AbortSignal): Promise<void> {
  const began = performance.now()
  while (images.get(image) === undefined && !images.isOffered(image)) {
    const waited = performance.now() - began
    if (waited > OFFER_TIMEOUT_MS)
      throw new FleetError('unavailable', `no reachable member has image ${image.slice(0, 12)}`)
    await pause(Math.min(OFFER_POLL.maxMs, OFFER_POLL.minMs + OFFER_POLL.share * waited), signal)
    signal.throwIfAborted()
  }
}

export function imageFinder({ images, copyOrders }: Pick<ImageDeps, 'images' | 'copyOrders'>) {
  /** Resolves a reference to an image that may not be on this host. Only a full digest can be looked up on peers. */
  const digestOf = (reference: string): Digest => {
    if (/^[0-9a-f]{64}$/.test(reference)) return reference as Digest
    try {
      return known(reference).digest
    } catch (error) {
      if (toFleetError(error).code !== 'not-found') throw error
      throw new FleetError(
        'not-found',
        `image ${JSON.stringify(reference)} is not known on this host, and fetching it from peers needs its full digest; look up the digest on a host that has the image: fleetctl image inspect ${reference}`,
      )
    }
  }
  /** Resolves a reference to an image that is on this host, or for which a replica count has been set. */
  const known = (reference: string): Pick<ImageCopies, 'digest' | 'name' | 'version'> => {
    const isMeant = ({ body: { image, name, version } }: ReturnType<typeof copyOrders.all>[number]): boolean =>
      `${name}:${version}` === reference || image === reference
    try {
      return nameOfImage(images.resolve(reference))
    } catch (error) {
      const [order, ...others] = copyOrders.all().filter(isMeant)
      if (order === undefined || others.length > 0 || toFleetError(error).code !== 'not-found') throw error
      const { image: digest, name, version } = order.body
      return { digest, name, version }
    }
  }
  return { known, digestOf }
}
