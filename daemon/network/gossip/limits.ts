import type { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { limitFrames } from '../libp2p/patches/index.ts'

/** Limits on the total contents of one gossipsub frame. A frame that exceeds a limit is dropped. */
export const DECODE_LIMITS = {
  maxSubscriptions: 16,
  maxMessages: 1024,
  /** gossipsub announces up to 5,000 ids for each of our four topics in one frame. */
  maxIhaveMessageIDs: 20_000,
  maxIwantMessageIDs: 5000,
  maxIdontwantMessageIDs: 512,
  /** The combined limit for IHAVE, IWANT, IDONTWANT, GRAFT and PRUNE messages. */
  maxControlMessages: 64,
  /** Peer exchange is off. */
  maxPeerInfos: 0,
} as const

/** The longest backoff that a PRUNE can impose: gossipsub's default, which is what every fleetd asks for. */
const MAX_BACKOFF_SECONDS = 60
/** A message's id is its SHA-256. gossipsub would store a longer id, and send it back in an IWANT. */
const MAX_ID_BYTES = 32

/**
 * Bounds the fields of a decoded frame that gossipsub stores or forwards unchecked. It already refuses a message with
 * `from`, `seqno` or `signature`, and ignores unknown topics.
 */
function boundFields(frame: RPC): RPC {
  const { ihave = [], iwant = [], idontwant = [], prune = [] } = frame.control ?? {}
  if ([...ihave, ...iwant, ...idontwant].some(({ messageIDs }) => messageIDs.some(id => id.length > MAX_ID_BYTES)))
    throw new Error(`a peer's gossip frame has a message id of more than ${MAX_ID_BYTES} bytes`)
  for (const each of prune) if (each.backoff !== undefined) each.backoff = Math.min(each.backoff, MAX_BACKOFF_SECONDS)
  // The key is dropped without a penalty, because the neighbour may be an older fleetd that only relayed it. The data is
  // copied, because a view would keep the whole frame in memory for as long as the message is cached.
  const messages = frame.messages.map(({ key: _, data, ...message }) =>
    data === undefined ? message : { ...message, data: new Uint8Array(data) },
  )
  return { ...frame, messages }
}

limitFrames(DECODE_LIMITS, boundFields)
