// gossipsub enforces none of its limits on control messages, because it passes them to its decoder under the wrong key
// (js-libp2p pull request 3520). Even with the right key they would apply to each list, not to the frame.
import { RPC } from '@chainsafe/libp2p-gossipsub/message'

/** The `decodeRpcLimits` that gossipsub ignores. */
type ControlLimits = Record<
  'maxControlMessages' | 'maxIhaveMessageIDs' | 'maxIwantMessageIDs' | 'maxIdontwantMessageIDs' | 'maxPeerInfos',
  number
>
type Limit = keyof ControlLimits
type Decode = (reader: unknown, length?: number, options?: object) => Record<string, unknown[]>

/**
 * Makes every gossipsub in the process drop a frame as soon as it exceeds a limit. Other frames pass through `check`,
 * which drops one by throwing. Call this once.
 */
export function limitFrames(limits: ControlLimits, check: (frame: RPC) => RPC): void {
  /** What is left of each limit for the current frame. Decoding is synchronous, so all peers can share this state. */
  let remaining = { ...limits }

  function charge(limit: Limit, count: number): void {
    remaining[limit] -= count
    if (remaining[limit] < 0) throw new Error(`a peer's gossip frame exceeds the limit ${limit} (${limits[limit]})`)
  }

  /** Charges for each control message of one kind, and for the items in its `list` field. */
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

  const decodeFrame = RPC.decode
  const decodeWithinLimits: typeof decodeFrame = (bytes, options) => {
    remaining = { ...limits }
    return check(decodeFrame(bytes, options))
  }
  Object.assign(RPC, { decode: decodeWithinLimits })
}
