import { type Digest, FleetError } from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'

const LOOKUP_TIMEOUT_MS = 30_000

/**
 * The image that a reference names. One that is not on this host is looked up on other members, if the reference is a
 * whole digest or a tag that was pushed to a member's registry. No chunk is fetched.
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
