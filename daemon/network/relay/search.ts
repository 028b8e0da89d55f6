import { type Address, backoffMs, type NodeId } from '../../../protocol/index.ts'
import { parseRelayed, type RelayedAddress } from './address.ts'

const ROUTINE_RETRY_MS = 10 * 60_000
/** The retry delay after a failed dial, or while this node has no relay but needs one. */
const RETRY_MS = { first: 5_000, last: ROUTINE_RETRY_MS }
const METERED_RETRY_MS = { first: 10_000, last: 12 * 3_600_000 }
const MAX_REMEMBERED = 256

export interface RelaySearchState {
  /** The addresses of the linked peers. */
  readonly advertised: readonly Address[]
  readonly linked: readonly NodeId[]
  /** This node cannot be dialled and has no relay. */
  readonly isUrgent: boolean
}

/**
 * Returns a function that picks a relay to connect to, among the relays that this node's neighbours use. In a fleet
 * with few public hosts, a node behind NAT might otherwise have no outside neighbour to test its reachability or act as
 * its relay.
 */
export function createRelaySearch(self: NodeId): (now: number, state: RelaySearchState) => RelayedAddress | undefined {
  const tried = new Map<NodeId, { readonly at: number; readonly retries: number; wasLinked: boolean }>()

  return (now, { advertised, linked, isUrgent }) => {
    for (const [relay, last] of tried) last.wasLinked ||= linked.includes(relay)
    for (const via of advertised.flatMap(address => parseRelayed(address) ?? [])) {
      if (via.relay === self || linked.includes(via.relay)) continue
      const last = tried.get(via.relay)
      const waitMs = last?.wasLinked && !isUrgent ? ROUTINE_RETRY_MS : backoffMs(RETRY_MS, last?.retries ?? 0)
      if (last !== undefined && now - last.at < waitMs) continue
      const isRetry = last !== undefined && now - last.at < ROUTINE_RETRY_MS
      if (tried.size >= MAX_REMEMBERED) tried.clear()
      tried.set(via.relay, { at: now, retries: isRetry ? last.retries + 1 : 0, wasLinked: false })
      return via
    }
    return undefined
  }
}

/**
 * Returns a function that says whether a metered host should now try another member as its relay. Its only neighbour
 * may be full or refuse to relay, but each try costs a handshake.
 */
export function createMeteredRelaySearch(): (now: number, isUrgent: boolean) => boolean {
  let next: { readonly at: number; readonly tries: number } | undefined
  return (now, isUrgent) => {
    const isDue = isUrgent && next !== undefined && now >= next.at
    const tries = isDue ? next!.tries + 1 : 0
    if (!isUrgent) next = undefined
    else if (isDue || next === undefined) next = { at: now + backoffMs(METERED_RETRY_MS, tries), tries }
    return isDue
  }
}
