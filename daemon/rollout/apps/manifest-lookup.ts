import { type Digest, type Manifest, type NodeId, openManifest, type Random } from '../../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'

/** The maximum number of members that are asked for an image's manifest. */
const MAX_SOURCES = 3
/**
 * How long to wait for a member's answer before also asking the next member. The wait is longer for a connected member,
 * which is more likely to be busy than down.
 */
const HEDGE_MS = { connected: 8_000, other: 2_000 }
const MAX_CACHED = 256

export interface ManifestLookupInit {
  holders(image: Digest): readonly NodeId[]
  isConnected(node: NodeId): boolean
  /** Requests a manifest from a node. The implementation must enforce its own timeout. */
  request(node: NodeId, image: Digest): Promise<Uint8Array | null>
  readonly random: Random
}

export type ManifestLookup = (image: Digest, signal: AbortSignal) => Promise<Manifest | undefined>

/**
 * Fetches manifests from the members that have the images. In an app's first deploy, every host in the group asks the
 * same member. To limit that member's load, a request continues after its caller gives up, and later callers share the
 * request.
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

  /** Picks the members to ask: one connected member, which saves a handshake, then random others as a fallback. */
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
