import type { Millis } from '../../protocol/index.ts'
import type { Bitfield } from './availability.ts'

/** A downloader's state for one connected peer. */
export interface SwarmPeer extends Bitfield {
  /** Chunks that a non-seed peer has and this node lacked, unordered. Stale entries are removed lazily. */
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
  /** The peer's outstanding bytes at the time of this request, including it. */
  readonly queue: number
  /** Whether the request is only for a chunk that the peer has sent to no other downloader. */
  readonly firstCopy: boolean
}
