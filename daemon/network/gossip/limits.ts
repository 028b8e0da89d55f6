import { RPC } from '@chainsafe/libp2p-gossipsub/message'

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

/*
 * The code below enforces the last five limits by wrapping the control message decoders. gossipsub 14.1.2 does not
 * enforce them, because it passes them to its decoder under the wrong key (js-libp2p pull request 3520). Even with the
 * right key, they would apply per list, not per frame.
 */

type Limit = keyof typeof DECODE_LIMITS
type Decode = (reader: unknown, length?: number, options?: object) => Record<string, unknown[]>

/** How much of each limit is left for the current frame. Decoding is synchronous, so all peers can share this state. */
let remaining: Record<Limit, number> = { ...DECODE_LIMITS }

function charge(limit: Limit, count: number): void {
  remaining[limit] -= count
  if (remaining[limit] < 0)
    throw new Error(`a peer's gossip frame exceeds the limit ${limit} (${DECODE_LIMITS[limit]})`)
}

/**
 * Wraps the decoder for one kind of control message, so that each message counts against the frame's limits. The items
 * in its `list` field count too.
 */
function count(kind: { codec(): object }, list?: { readonly field: string; readonly limit: Limit }): void {
  const codec = kind.codec() as { decode: Decode }
  const { decode } = codec
  codec.decode = (reader, length) => {
    charge('maxControlMessages', 1)
    if (list === undefined) return decode(reader, length)
    const message = decode(reader, length, { limits: { [list.field]: remaining[list.limit] } })
    charge(list.limit, message[list.field]!.length)
    return message
  }
}

count(RPC.ControlIHave, { field: 'messageIDs', limit: 'maxIhaveMessageIDs' })
count(RPC.ControlIWant, { field: 'messageIDs', limit: 'maxIwantMessageIDs' })
count(RPC.ControlIDontWant, { field: 'messageIDs', limit: 'maxIdontwantMessageIDs' })
count(RPC.ControlPrune, { field: 'peers', limit: 'maxPeerInfos' })
count(RPC.ControlGraft)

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

const decodeFrame = RPC.decode
const decodeWithinLimits: typeof decodeFrame = (bytes, options) => {
  remaining = { ...DECODE_LIMITS }
  return boundFields(decodeFrame(bytes, options))
}
Object.assign(RPC, { decode: decodeWithinLimits })
