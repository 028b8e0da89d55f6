import * as z from 'zod'
import { type Address, FleetError, fields, type Millis, type NodeId } from '../../../protocol/index.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, EMPTY, message } from '../../network/rpc/define.ts'

export const TCP_PROBE_TIMEOUT_MS = 2_000
/** The maximum number of checkup requests from other members that are handled at once. */
const MAX_CONCURRENT = 8
/** Minimum interval between requests from one member. */
export const MIN_REQUEST_INTERVAL_MS = 1_000

/** The peer's clock on receiving the request and on replying, and the result of its TCP probe of the caller. */
const answerSchema = z.tuple([fields.time, fields.time, z.enum(['open', 'refused', 'none'])])
export type PeerAnswer = z.infer<typeof answerSchema>

/** The RPC service that reports this node's clock, and whether the caller's host is reachable from here. */
export const CHECKUP = defineRpc('checkup', { request: EMPTY, response: message(answerSchema, 128) })

/**
 * Estimates how far the peer's clock is ahead of this node's, using NTP's offset formula (RFC 5905, section 8). The
 * error bound is half the round-trip delay.
 */
export function clockOf(asked: Millis, heard: Millis, [came, went]: PeerAnswer): { aheadMs: number; errorMs: number } {
  return { aheadMs: (came - asked + (went - heard)) / 2, errorMs: Math.max(0, heard - asked - (went - came)) / 2 }
}

/**
 * Serves peers' checkup requests. It probes only the caller's advertised addresses, so that a caller cannot use it to
 * scan other hosts.
 */
export function serveCheckup(init: {
  readonly network: Pick<Network, 'serve' | 'tcpProbe'>
  readonly addressesOf: (node: NodeId) => readonly Address[]
  readonly now: () => Millis
  /** The clock whose time is sent to the requesting peer. Defaults to `now`. */
  readonly wall?: () => Millis
}): void {
  const { network, addressesOf, now, wall = now } = init
  const lastRequestAt = new Map<NodeId, number>()
  let answering = 0
  CHECKUP.serve(network, async (_request, from) => {
    const [came, cameOn] = [now(), wall()]
    const last = lastRequestAt.get(from) ?? Number.NEGATIVE_INFINITY
    if (answering >= MAX_CONCURRENT || came - last < MIN_REQUEST_INTERVAL_MS)
      throw new FleetError('unavailable', 'too many checkup requests to this node; retry in a second')
    if (lastRequestAt.size > 1_000) lastRequestAt.clear()
    lastRequestAt.set(from, came)
    answering += 1
    try {
      const back = await network.tcpProbe(addressesOf(from), TCP_PROBE_TIMEOUT_MS)
      return [cameOn, wall(), back]
    } finally {
      answering -= 1
    }
  })
}
