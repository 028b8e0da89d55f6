// The rules for a device on a metered link (docs/internals/metered.md).
import type { NodeId, NodeRecord } from '../protocol/index.ts'

const HOUR_MS = 3_600_000

/** How often a metered host probes its link and gossips its health report. Mobile NATs forget after about five minutes. */
export const METERED_KEEPALIVE_MS = 4 * 60_000

/** How often a metered host compares its member table. One comparison grows with the fleet, so the interval does too. */
export const meteredSyncMs = (members: number): number =>
  Math.min(12 * HOUR_MS, Math.max(HOUR_MS, members * 10 * 60_000))

type Host = Pick<NodeRecord, 'class' | 'metered'> | undefined

export const isMetered = (host: Host): boolean => host?.class === 'intermittent' && host.metered === true

const isAlwaysOn = (host: Host): boolean => host !== undefined && host.class !== 'intermittent'

/** Whether traffic between two hosts is metered. Devices link to each other only when cut off, and then over a LAN. */
export const isMeteredLink = (one: Host, other: Host): boolean =>
  (isMetered(one) && isAlwaysOn(other)) || (isMetered(other) && isAlwaysOn(one))

/** This node's view of its links. */
export interface MeteredLinks {
  isSelfMetered(): boolean
  isMeteredLink(peer: NodeId): boolean
}

/** Returns those of `peers` that a periodic check may ask now. */
export type PollFilter = (now: number, peers: Iterable<NodeId>) => NodeId[]

/** Creates the filter of one periodic check. Only the metered host polls over a metered link, and only once an hour. */
export function createPollFilter(links: MeteredLinks): PollFilter {
  let dueAt = Number.NEGATIVE_INFINITY
  return (now, peers) => {
    const all = [...peers]
    const unmetered = all.filter(peer => !links.isMeteredLink(peer))
    if (unmetered.length === all.length || now < dueAt || !links.isSelfMetered()) return unmetered
    dueAt = now + HOUR_MS
    return all.filter(links.isMeteredLink)
  }
}
