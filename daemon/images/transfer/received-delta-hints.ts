import { createTokenBucket, type TokenBucket } from '../../../membership/index.ts'
import { type Millis, makePatch, type NodeId } from '../../../protocol/index.ts'
import { MAX_HINTS, type SwarmMessage } from './wire.ts'

/**
 * The memory limit for one peer's delta hints, across all its channels. A hint lists hashes of data that the peer has,
 * so that a chunk can be sent as a patch.
 */
const MAX_BYTES_PER_PEER = 256 * 1024
/** The bytes that each delta hint counts against MAX_BYTES_PER_PEER, in addition to its hashes. */
const HINT_OVERHEAD_BYTES = 256
/**
 * The per-peer rate limit on chunk bytes encoded as patches. A peer can request a patch with a tiny message, but
 * encoding it can cost this node 1.2 ms of CPU for an 80 kB chunk.
 */
const PATCH_RATE_LIMIT = { perSecond: 2 * 1024 * 1024, burst: 16 * 1024 * 1024 } as const

type Hint = Extract<SwarmMessage, { type: 'like' }>

/**
 * Stores peers' delta hints: hashes of data that a peer already has, so that a chunk can be sent as a patch. A hint is
 * kept until its chunk is sent. If the peer exceeds its limits, the hint is dropped and the full chunk is sent.
 */
export interface ReceivedHints {
  of(peer: NodeId): ChannelHints
}

/**
 * The delta hints received on one channel. Each lists hashes of the peer's data that resembles a chunk the peer wants.
 */
export interface ChannelHints {
  hear(like: Hint): void
  /**
   * Encodes a chunk as a patch against the data in the peer's hint. Returns undefined if there is no hint, the hint
   * matches no part of the chunk, or the peer is over its rate limit.
   */
  patch(index: number, chunk: Uint8Array): Uint8Array | undefined
  has(index: number): boolean
  forget(index: number): void
  close(): void
}

interface Peer {
  readonly bucket: TokenBucket
  channels: number
  held: number
}

export function createReceivedHints(now: () => Millis): ReceivedHints {
  const peers = new Map<NodeId, Peer>()
  /** Forgets a disconnected peer only once its token bucket is full, so reconnecting cannot reset its rate limit. */
  const sweep = (): void => {
    for (const [id, { channels, bucket }] of peers)
      if (channels === 0 && bucket.readyAt(now(), PATCH_RATE_LIMIT.burst) <= now()) peers.delete(id)
  }

  return {
    of(id) {
      sweep()
      const peer = peers.get(id) ?? {
        bucket: createTokenBucket(PATCH_RATE_LIMIT.perSecond, PATCH_RATE_LIMIT.burst),
        channels: 0,
        held: 0,
      }
      peers.set(id, peer)
      peer.channels += 1
      const hints = new Map<number, Pick<Hint, 'salt' | 'names'>>()

      const take = (index: number): Pick<Hint, 'salt' | 'names'> | undefined => {
        const like = hints.get(index)
        if (like === undefined) return undefined
        hints.delete(index)
        peer.held -= HINT_OVERHEAD_BYTES + like.names.byteLength
        return like
      }
      return {
        hear({ index, salt, names }) {
          take(index)
          const bytes = HINT_OVERHEAD_BYTES + names.byteLength
          if (hints.size >= MAX_HINTS || peer.held + bytes > MAX_BYTES_PER_PEER) return
          peer.held += bytes
          // Copy, because the decoded views would keep the whole frame alive.
          hints.set(index, { salt: new Uint8Array(salt), names: new Uint8Array(names) })
        },
        patch(index, chunk) {
          const like = take(index)
          if (like === undefined || !peer.bucket.take(now(), chunk.byteLength)) return undefined
          return makePatch(chunk, like.salt, like.names)
        },
        has: index => hints.has(index),
        forget: index => void take(index),
        close() {
          for (const index of [...hints.keys()]) take(index)
          peer.channels -= 1
        },
      }
    },
  }
}
