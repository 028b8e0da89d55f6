import { type Digest, encode, fields, isReachable, type NodeId } from '../../protocol/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import { messageParser } from '../cluster/incoming.ts'
import type { NodeContext } from '../cluster/node-context.ts'

const SERVICE = 'image-hint'
const parse = messageParser('image hint', 128)
const REQUEST_TIMEOUT_MS = 5_000
/** Hints that are kept for each neighbour, and images that this node remembers having told of. */
const MAX_IMAGES = 32
const MAX_PEERS = 64
/** By then the neighbour's health report lists the image, unless it has removed it. */
const HINT_MS = 6 * 60_000

/**
 * Tells the neighbours in this node's group of an image that its health report does not list yet, so that the image
 * spreads along existing links while the hosts keep their steps to themselves.
 */
export interface ImageHints {
  /** Does nothing for an image that it has told of. */
  tell(image: Digest): void
  /** The neighbours that have told this node of the image. */
  holders(image: Digest): NodeId[]
}

/** Adds a key to a map that keeps only its newest. */
function remember<K, V>(map: Map<K, V>, key: K, value: V, most: number): V {
  map.delete(key)
  map.set(key, value)
  if (map.size > most) map.delete(map.keys().next().value!)
  return value
}

export function createImageHints(node: Pick<NodeContext, 'network' | 'directory' | 'labels' | 'now'>): ImageHints {
  const { network, directory, labels, now } = node
  const told = new Map<Digest, true>()
  /** By neighbour and image, until when the hint counts. */
  const heard = new Map<NodeId, Map<Digest, number>>()
  const hasHinted = (peer: NodeId, image: Digest): boolean => (heard.get(peer)?.get(image) ?? 0) > now()

  network.serve(SERVICE, (from, body) => {
    const image = parse(fields.digest, body)
    remember(remember(heard, from, heard.get(from) ?? new Map(), MAX_PEERS), image, now() + HINT_MS, MAX_IMAGES)
    return new Uint8Array()
  })

  return {
    tell(image) {
      if (told.has(image)) return
      remember(told, image, true, MAX_IMAGES)
      for (const peer of network.links()) {
        const member = directory.find(peer)
        if (member?.group !== labels().group || !isReachable(member) || !member.features.includes('deltas')) continue
        if (member.whole.includes(image) || hasHinted(peer, image)) continue
        // A neighbour that misses the hint dials a member whose report lists the image.
        network.request(peer, SERVICE, encode(image), { signal: timeLimit(REQUEST_TIMEOUT_MS) }).catch(() => undefined)
      }
    },
    holders: image => [...heard.keys()].filter(peer => hasHinted(peer, image)),
  }
}
