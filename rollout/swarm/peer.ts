import type { Millis } from '../../protocol/index.ts'
import type { Holdings } from './spread.ts'

/** What a downloader knows of a peer that it may ask. */
export interface Peer extends Holdings {
  /** Of a downloader: what it held while this node lacked it, in no order. What has come since is taken out as it is met. */
  offers: number[]
  readonly asked: Map<number, Asked>
  askedBytes: number
  /** How much may be asked of it at a time. Bytes. */
  window: number
  /** The shortest that something it was asked for has taken: a round trip, or little more. Milliseconds. */
  quickest: number
  /** At which its last chunk came; before the first, the lowest that a link may have. Bytes a millisecond. */
  rate: number
  heardAt: Millis
  /** When it was last known to have got a chunk, or was first heard of. */
  newsAt: Millis
  /** When it last had something that this node lacks, or was first heard of. */
  broughtAt: Millis
}

interface Asked {
  readonly at: Millis
  /** What it had been asked for by then and had not sent, this among it. Bytes. */
  readonly queue: number
  /** Only if it has given it to nobody else. */
  readonly firstCopy: boolean
}
