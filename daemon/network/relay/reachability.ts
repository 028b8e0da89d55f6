import { randomInt } from 'node:crypto'
import { type Address, backoffMs, decode, encode, FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { RequestHandler } from '../network.ts'

/** The RPC service that asks a peer to dial the caller back. */
export const REACH = 'reach'

/** Delays before the first check, before confirming a failure, and between routine checks. */
const FIRST_CHECK_MS = 2_000
const CONFIRM_MS = 3_000
const RECHECK_MS = { usually: 5 * 60_000, metered: 6 * 3_600_000 }
/** The delay before retrying an unanswered check. It doubles each time, but routine checks still run on schedule. */
const RETRY_MS = { first: 3_000, last: Number.POSITIVE_INFINITY }
/** The number of peers asked to dial back in each round. */
const PEERS_PER_ROUND = 3
const REQUEST_TIMEOUT_MS = 8_000
/** Timeout of the dial back; shorter than the request's timeout. */
const DIAL_TIMEOUT_MS = 5_000
/** Limits on serving dial-back requests: how many at once, and the minimum interval per peer. */
const MAX_CONCURRENT = 8
const MIN_INTERVAL_MS = 1_000

export interface Reachability {
  /** Schedules a reachability check. Pass `peer` after a new link, or nothing after an address change. */
  scheduleCheck(peer?: NodeId): void
  stop(): void
}

export interface ReachabilityInit {
  /**
   * Returns the peers that this node dialled, which are the ones to ask for a dial-back. A peer that connected inbound
   * has already proved that it can reach this node.
   */
  readonly peers: () => readonly NodeId[]
  /** Asks a peer to dial us back. Rejects if it does not answer. */
  readonly ask: (peer: NodeId, signal: AbortSignal) => Promise<boolean>
  readonly isMetered?: () => boolean
  /** Called when reachability changes. */
  readonly changed: (dialled: boolean) => void
}

/**
 * Tracks whether other members can dial this node. The node counts as unreachable once any single peer fails to dial it
 * twice in a row. Other peers' successes do not override that, since those peers may be behind the same NAT.
 */
export function createReachability({ peers, ask, isMetered, changed }: ReachabilityInit): Reachability {
  const stopping = new AbortController()
  let dialled = true
  let timer: NodeJS.Timeout | undefined
  let asking = false
  let routineAt = Number.POSITIVE_INFINITY
  /** The peers whose last answer was that they cannot dial this node. */
  const failed = new Set<NodeId>()
  /**
   * The scheduled dial-back checks, by peer. Each costs a handshake, so between routine rounds a peer is asked only if
   * its result is unknown or needs confirming.
   */
  const pending = new Map<NodeId, { readonly at: number; readonly unanswered: number }>()

  const untilRoutineMs = (): number => {
    const intervalMs = RECHECK_MS[isMetered?.() ? 'metered' : 'usually']
    return intervalMs + randomInt(intervalMs / 5)
  }
  const askIn = (ms: number, peer: NodeId, unanswered = 0): void =>
    void pending.set(peer, { at: performance.now() + ms, unanswered })
  const arm = (): void => {
    if (stopping.signal.aborted || asking) return
    clearTimeout(timer)
    const at = Math.min(routineAt, ...[...pending.values()].map(({ at }) => at))
    timer = setTimeout(() => void round(), Math.max(0, Math.ceil(at - performance.now()))).unref()
  }
  const beginRoutine = (present: readonly NodeId[]): void => {
    routineAt = performance.now() + untilRoutineMs()
    // `failed` holds the peers that could not dial this node. Drop disconnected ones only in this periodic check. If
    // they were dropped on disconnect, a relay's restart would empty the set, and hosts behind NAT would seem
    // reachable.
    for (const peer of failed) if (!present.includes(peer)) failed.delete(peer)
    const sample = shuffled(present.filter(peer => !failed.has(peer)))
    for (const peer of [...failed, ...sample.slice(0, Math.max(0, PEERS_PER_ROUND - failed.size))])
      askIn(0, peer, pending.get(peer)?.unanswered)
  }
  const record = (peer: NodeId, answer: boolean | undefined): void => {
    const unanswered = pending.get(peer)?.unanswered ?? 0
    pending.delete(peer)
    if (answer === undefined) askIn(backoffMs(RETRY_MS, unanswered), peer, unanswered + 1)
    else if (answer) failed.delete(peer)
    else if (failed.has(peer)) dialled = false
    else {
      failed.add(peer)
      if (dialled) askIn(CONFIRM_MS, peer)
    }
  }
  const round = async (): Promise<void> => {
    const present = peers()
    for (const peer of pending.keys()) if (!present.includes(peer)) pending.delete(peer)
    if (performance.now() >= routineAt) beginRoutine(present)
    const asked = [...pending]
      .flatMap(([peer, { at }]) => (at <= performance.now() ? [peer] : []))
      .slice(0, PEERS_PER_ROUND)
    asking = true
    const answers = await Promise.all(
      asked.map(peer => ask(peer, timeLimit(REQUEST_TIMEOUT_MS, stopping.signal)).catch(() => undefined)),
    )
    asking = false
    if (stopping.signal.aborted) return
    const before = dialled
    for (const [index, peer] of asked.entries()) record(peer, answers[index])
    if (failed.size === 0 && answers.includes(true)) dialled = true
    if (dialled !== before) changed(dialled)
    arm()
  }

  return {
    scheduleCheck(peer) {
      if (peer !== undefined) askIn(FIRST_CHECK_MS, peer)
      const delayMs = peer === undefined ? FIRST_CHECK_MS : untilRoutineMs()
      routineAt = Math.min(routineAt, performance.now() + delayMs)
      arm()
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}

/** Serves dial-back requests, with rate limits. `dial` reports whether the peer answers at one of the addresses. */
export function serveReach(
  dial: (peer: NodeId, addresses: readonly Address[], signal: AbortSignal) => Promise<boolean>,
): RequestHandler {
  const answeredAt = new Map<NodeId, number>()
  let answering = 0
  return async (from, body, gone) => {
    const addresses = decodeAddresses(body)
    const now = performance.now()
    if (answering >= MAX_CONCURRENT || now - (answeredAt.get(from) ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS)
      throw new FleetError('unavailable', 'too many reachability checks; try again in a second')
    if (answeredAt.size > 1_000) answeredAt.clear()
    answeredAt.set(from, now)
    answering += 1
    try {
      return encode([await dial(from, addresses, timeLimit(DIAL_TIMEOUT_MS, gone))])
    } finally {
      answering -= 1
    }
  }
}

export const encodeAddresses = (addresses: readonly Address[]): Uint8Array => encode(addresses)

/** Decodes an address list without validating the addresses. Throws `corrupt` or `too-large`. */
export function decodeAddresses(body: Uint8Array): readonly Address[] {
  const raw = decode(body, LIMITS.addresses * 300)
  if (!Array.isArray(raw) || raw.length > LIMITS.addresses || !raw.every(one => typeof one === 'string'))
    throw new FleetError(
      'corrupt',
      'malformed request for a reachability check: its list of addresses is invalid or too long',
    )
  return raw as Address[]
}

/** Decodes the result of a dial back. Throws `corrupt` or `too-large`. */
export function decodeReached(body: Uint8Array): boolean {
  const raw = decode(body, 64)
  const [reached] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (typeof reached !== 'boolean')
    throw new FleetError('corrupt', 'the peer sent a malformed response to a reachability check')
  return reached
}

function shuffled<T>(items: T[]): readonly T[] {
  for (let last = items.length - 1; last > 0; last--) {
    const other = randomInt(last + 1)
    ;[items[last], items[other]] = [items[other]!, items[last]!]
  }
  return items
}
