import pLimit from 'p-limit'
import { type Digest, FleetError, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { encodeWindow, makePatch, type StoredImage, toRuns } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { CachedPatch, PatchCache } from './cache.ts'
import { allowance, type PatchContext } from './context.ts'
import { bytesNotIn, isComplete, isWorthComputing } from './policy.ts'
import { MAX_RELAYS, OPEN, patchId, READ } from './wire.ts'

/** How long a read request waits for a patch window before the server replies `pending`. */
const WAIT_MS = 2_000
/** The maximum number of patches being computed or queued. */
const MAX_JOBS = 3
/** Limits the chunk bytes that this host diffs for peers in each period. Each patch counts as at least `min` bytes. */
const WORK = { bytes: 2 * 1024 ** 3, min: 16 * 1024 ** 2, periodMs: 10 * 60_000 } as const
/**
 * How many peers in this zone get a patch directly from this host. Further peers are redirected to peers that asked for
 * the patch earlier.
 */
const FAN_OUT = 4
/**
 * The minimum patch size for redirecting a peer to another peer that asked for the same patch. Sending a smaller patch
 * directly costs less than the new connection would.
 */
const MIN_RELAYED_BYTES = 64 * 1024

const noPatch = (): FleetError => new FleetError('not-found', 'this node has no patch for the requested image')

/**
 * Serves patches to peers, computing any that are not cached. Returns a function that waits for those computations to
 * finish.
 */
export function servePatches(context: PatchContext, cache: PatchCache, stopping: AbortSignal): () => Promise<unknown> {
  const { store, network, throttle, traffic } = context
  const maker = createPatchMaker(context, cache)

  const find = (image: StoredImage, base: Digest, scarce: boolean): CachedPatch | undefined => {
    const stored = store.image(base)
    return cache.get(patchId(image.digest, base)) ?? (stored && maker.start(image, stored, scarce))
  }
  /**
   * Picks the peers that can relay a patch to `peer`. Only peers that asked for the patch before `peer` qualify, so
   * relays cannot form a cycle.
   */
  const relaysFor = (peer: NodeId, patch: CachedPatch): NodeId[] => {
    if (patch.readers.has(peer)) return []
    const alike = [...patch.readers].filter(reader => context.isNear(reader) === context.isNear(peer))
    if (!context.isNear(peer)) return alike.slice(0, MAX_RELAYS)
    if (alike.length < FAN_OUT || (patch.size() ?? MIN_RELAYED_BYTES) < MIN_RELAYED_BYTES) return []
    return context.random.shuffle(alike).slice(0, FAN_OUT)
  }

  OPEN.serve(network, async (request, peer) => {
    const image = store.image(request.image)
    if (image === undefined || stopping.aborted) throw noPatch()
    const scarce = request.scarce || throttle.up.limits(peer)
    for (const base of request.bases) {
      const patch = find(image, base, scarce)
      if (patch === undefined) continue
      const relays = relaysFor(peer, patch)
      patch.readers.add(peer)
      return { base, relays }
    }
    throw noPatch()
  })

  READ.serve(network, async ({ patch: id, window: at, offset, length }, peer, signal) => {
    const patch = cache.get(id)
    if (patch === undefined) throw noPatch()
    const window = await patch.window(at, timeLimit(WAIT_MS, signal))
    if (typeof window === 'string') return window
    const wanted = window.encoded.subarray(offset, offset + length)
    const bytes = wanted.subarray(0, await allowance(throttle.up, peer, wanted.byteLength, signal))
    traffic.at(patch.image, peer).sent += bytes.byteLength
    return { size: window.encoded.byteLength, targets: window.targets, bytes }
  })

  return maker.settled
}

/** Computes patches into the cache, one at a time and within the WORK limit. */
function createPatchMaker({ store, now, log }: PatchContext, cache: PatchCache) {
  const oneAtATime = pLimit(1)
  const jobs = new Set<Promise<void>>()
  let period = { start: now(), bytes: 0 }

  const compute = async (image: StoredImage, base: StoredImage, patch: CachedPatch): Promise<void> => {
    const names = { image: image.digest, base: base.digest }
    try {
      await makePatch(
        store,
        { image: image.index, base: base.index },
        {
          similarOnly: true,
          signal: patch.dropped,
          emit: async window => patch.append({ targets: toRuns(window.targets), encoded: encodeWindow(window) }),
        },
      )
      patch.finish()
      log.debug({ ...names, bytes: patch.size() }, 'computed an image patch')
    } catch (error) {
      if (!patch.dropped.aborted)
        log.warn({ ...names, reason: toFleetError(error).message }, 'failed to compute an image patch')
      patch.drop()
    }
  }

  return {
    /**
     * Starts computing a patch. Returns undefined if this host is busy or lacks either image, or if a patch would save
     * too little.
     */
    start(image: StoredImage, base: StoredImage, scarce: boolean): CachedPatch | undefined {
      if (now() - period.start >= WORK.periodMs) period = { start: now(), bytes: 0 }
      // Queue behind other patches only if bandwidth is scarce. Otherwise, sending whole chunks is faster than waiting
      // for the patch.
      if (jobs.size >= (scarce ? MAX_JOBS : 1) || period.bytes >= WORK.bytes) return undefined
      if (image.manifest.name !== base.manifest.name || !isComplete(store, image) || !isComplete(store, base))
        return undefined
      const [added, replaced] = [bytesNotIn(image.index, base.index), bytesNotIn(base.index, image.index)]
      if (!isWorthComputing(added, replaced, scarce)) return undefined
      period.bytes += Math.max(WORK.min, added + replaced)
      const patch = cache.begin(patchId(image.digest, base.digest), image.digest)
      const job: Promise<void> = oneAtATime(() => compute(image, base, patch)).finally(() => jobs.delete(job))
      jobs.add(job)
      return patch
    },
    settled: () => Promise.all(jobs),
  }
}
