import type { ChunkRef, Millis, NodeId, Random } from '../../protocol/index.ts'
import type { Bitfield } from './availability.ts'

export interface SwarmInit {
  readonly self: NodeId
  readonly chunks: readonly ChunkRef[]
  readonly have: (index: number) => boolean
  readonly random: Random
  /** Whether a peer is in this node's zone. Default: true. */
  readonly isNear?: (peer: NodeId) => boolean
  /** Whether this node and a peer are behind different NATs. Default: false. */
  readonly isRemote?: ((peer: NodeId) => boolean) | undefined
  /** Whether this node's link has proved fast. */
  readonly isFast?: () => boolean
  /**
   * Whether an identical chunk is already requested, for another position in this image or by another download on this
   * node.
   */
  readonly isTaken?: (index: number) => boolean
  /** Whether to request the chunks in order for as long as no other downloader is known. */
  readonly inOrder?: boolean | undefined
}

export type SwarmInput =
  | { readonly type: 'wake' }
  /** A channel to a peer has opened; `has` is its bitfield. */
  | { readonly type: 'peer'; readonly peer: NodeId; readonly has: Uint8Array }
  | { readonly type: 'has'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** The peer has already sent these chunks to other downloaders. */
  | { readonly type: 'given'; readonly peer: NodeId; readonly indexes: readonly number[] }
  | { readonly type: 'gone'; readonly peer: NodeId }
  /** A chunk was verified and stored (`good`), or failed verification. */
  | { readonly type: 'chunk'; readonly peer: NodeId; readonly index: number; readonly good: boolean }
  /** The peer is not stalled: it has sent part of a chunk, or is waiting for credit. */
  | { readonly type: 'heard'; readonly peer: NodeId }
  /** The peer does not have a chunk that it announced. */
  | { readonly type: 'refused'; readonly peer: NodeId; readonly index: number }

export type SwarmEffect =
  /**
   * With `firstCopy`, the peer sends only the chunks that it has sent to no other downloader, and replies `given` for
   * the rest.
   */
  | {
      readonly type: 'request'
      readonly firstCopy: boolean
      readonly peer: NodeId
      readonly indexes: readonly number[]
    }
  | { readonly type: 'cancel'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** Report a peer that sent invalid data, and do not use that peer again for this download. */
  | { readonly type: 'ban'; readonly peer: NodeId; readonly reason: string }
  /** The peer has stalled. It may be reconnected later. */
  | { readonly type: 'drop'; readonly peer: NodeId; readonly reason: string }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'done' }

/** A downloader's state for one connected peer. */
export interface SwarmPeer extends Bitfield {
  /** Whether this node and the peer are behind different NATs. */
  readonly remote: boolean
  /**
   * For a non-seed peer, the chunks that it announced while this node lacked them, in no particular order. Entries for
   * chunks that have since arrived are removed lazily.
   */
  offers: number[]
  readonly asked: Map<number, PendingRequest>
  askedBytes: number
  /** The limit on outstanding requests, in bytes. */
  window: number
  /** The fastest response so far, in milliseconds: about one round trip. */
  quickest: number
  /** Bytes per millisecond, measured on the last chunk. Starts at the lowest supported link rate. */
  rate: number
  heardAt: Millis
  /** When the peer last announced a chunk, or connected. */
  newsAt: Millis
  /** When the peer last announced a chunk that this node lacks, or connected. */
  broughtAt: Millis
}

interface PendingRequest {
  readonly at: Millis
  /** The number of bytes outstanding at the peer just after this request was made. */
  readonly queue: number
  /** If true, the peer declines the request when it has already sent this chunk to another downloader. */
  readonly firstCopy: boolean
}
