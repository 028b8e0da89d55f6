import { type Digest, type Manifest, type NodeId, openManifest, type Random } from '../../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'

/** How many of the members that have an image are asked for its manifest. */
const MAX_SOURCES = 3
/** How long to wait for one of them before the next is asked too. A connected one is more likely busy than gone. */
const HEDGE_MS = { connected: 8_000, other: 2_000 }
const MAX_CACHED = 256

export interface ManifestLookupInit {
  holders(image: Digest): readonly NodeId[]
  isConnected(node: NodeId): boolean
  /** Must end by itself if there is no answer. */
  request(node: NodeId, image: Digest): Promise<Uint8Array | null>
  readonly random: Random
}

export type ManifestLookup = (image: Digest, signal: AbortSignal) => Promise<Manifest | undefined>

/**
 * Gets manifests from the members that have their images. In an app's first deploy, the whole group asks one member. So a
 * request outlives its caller, and the next caller waits for the same one.
 */
export function createManifestLookup({ holders, isConnected, request, random }: ManifestLookupInit): ManifestLookup {
  const cached = new Map<Digest, Manifest>()
  const pending = new Map<string, Promise<void>>()

  async function fetch(node: NodeId, image: Digest): Promise<void> {
    const bytes = await request(node, image)
    if (bytes === null) return
    if (cached.size >= MAX_CACHED) cached.clear()
    cached.set(image, openManifest(bytes, image))
  }

  function fetchOnce(node: NodeId, image: Digest): Promise<void> {
    const key = `${node} ${image}`
    const forget = (): void => void pending.delete(key)
    if (!pending.has(key)) pending.set(key, fetch(node, image).then(forget, forget))
    return pending.get(key)!
  }

  /** The first is connected if any is, which saves a handshake. The others are random, in case those are cut off. */
  function sourcesOf(image: Digest): NodeId[] {
    const all = random.shuffle(holders(image))
    return [...new Set([...all.filter(isConnected).slice(0, 1), ...all])].slice(0, MAX_SOURCES)
  }

  return async (image, signal) => {
    for (const node of cached.has(image) ? [] : sourcesOf(image)) {
      if (cached.has(image) || signal.aborted) break
      const hedgeMs = isConnected(node) ? HEDGE_MS.connected : HEDGE_MS.other
      await unlessAborted(fetchOnce(node, image), timeLimit(hedgeMs, signal))
    }
    return cached.get(image)
  }
}
