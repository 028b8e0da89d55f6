import { capabilitiesOf, type Digest, fields, isReachable, type NodeId, setRecent } from '../../protocol/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { defineRpc, EMPTY, message } from '../network/rpc/define.ts'

const HINT = defineRpc('image-hint', { request: message(fields.digest, 128), response: EMPTY })
const REQUEST_TIMEOUT_MS = 5_000
/** How many announced images are remembered for each neighbour, and for this node itself. */
const MAX_IMAGES = 32
const MAX_PEERS = 64
/**
 * How long to remember a neighbour's message that it has an image. This is long enough for the image to appear in that
 * neighbour's health report.
 */
const HINT_MS = 6 * 60_000

/**
 * Announces an image to neighbours in this node's group without waiting for the next health report. The image can then
 * spread over existing links, and hosts need not gossip each step of a rollout.
 */
export interface ImageHints {
  /**
   * Tells the neighbours that they can fetch this image from this node. Does nothing if the image was already
   * announced.
   */
  tell(image: Digest): void
  /** Returns the neighbours that have announced the image to this node. */
  holders(image: Digest): NodeId[]
}

export function createImageHints(node: Pick<NodeContext, 'network' | 'directory' | 'labels' | 'now'>): ImageHints {
  const { network, directory, labels, now } = node
  const told = new Map<Digest, true>()
  /** The images that each neighbour has said it has, and when that information expires. */
  const heard = new Map<NodeId, Map<Digest, number>>()
  const hasHinted = (peer: NodeId, image: Digest): boolean => (heard.get(peer)?.get(image) ?? 0) > now()

  HINT.serve(network, (image, from) => {
    setRecent(setRecent(heard, from, heard.get(from) ?? new Map(), MAX_PEERS), image, now() + HINT_MS, MAX_IMAGES)
  })

  return {
    tell(image) {
      if (told.has(image)) return
      setRecent(told, image, true, MAX_IMAGES)
      for (const peer of network.links()) {
        const member = directory.find(peer)
        if (member?.group !== labels().group || !isReachable(member) || !capabilitiesOf(member).takesImageHints)
          continue
        if (member.whole.includes(image) || hasHinted(peer, image)) continue
        // Ignore failures. A neighbour that does not learn that this node has the image will dial a member whose health
        // report lists it.
        HINT.call(network, peer, image, timeLimit(REQUEST_TIMEOUT_MS)).catch(() => undefined)
      }
    },
    holders: image => [...heard.keys()].filter(peer => hasHinted(peer, image)),
  }
}
