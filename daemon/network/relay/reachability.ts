import { randomInt } from 'node:crypto'
import { type Address, decode, encode, FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { RequestHandler } from '../network.ts'

/** The RPC service that asks a peer to dial the caller back. */
export const REACH = 'reach'

/** Delays before the first check, before confirming a failure, and between routine checks. */
const FIRST_CHECK_MS = 2_000
const CONFIRM_MS = 3_000
const RECHECK_MS = 5 * 60_000
/** Peers asked in each round. */
const PEERS_PER_ROUND = 3
const REQUEST_TIMEOUT_MS = 8_000
/** Timeout of the dial back; shorter than the request's timeout. */
const DIAL_TIMEOUT_MS = 5_000
/** Limits on serving dial-back requests: how many at once, and the minimum interval per peer. */
const MAX_CONCURRENT = 8
const MIN_INTERVAL_MS = 1_000

export interface Reachability {
  /** Schedules a check, after a new link to `peer`, or else after an address change. */
  scheduleCheck(peer?: NodeId): void
  stop(): void
}

export interface ReachabilityInit {
  /** Peers that we dialled. A peer that dialled us has already shown that it can. */
  readonly peers: () => readonly NodeId[]
  /** Asks a peer to dial us back. Rejects if it does not answer. */
  readonly ask: (peer: NodeId, signal: AbortSignal) => Promise<boolean>
  /** Called when reachability changes. */
  readonly changed: (dialled: boolean) => void
}

/**
 * Tracks whether other members can dial this node. It counts as unreachable once any one peer fails twice in a row,
 * since peers behind the same NAT can dial it when others cannot.
 */
export function createReachability({ peers, ask, changed }: ReachabilityInit): Reachability {
  const stopping = new AbortController()
  let dialled = true
  let failedBefore: readonly NodeId[] = []
  let timer: NodeJS.Timeout | undefined
  let dueAt = Number.POSITIVE_INFINITY
  let asking = false
  /** Each answer costs a handshake, so between routine checks a reachable node asks only its new peers. */
  const newPeers = new Set<NodeId>()
  let routineAt = 0

  const within = (ms: number): void => {
    const at = performance.now() + ms
    if (stopping.signal.aborted || asking || at >= dueAt) return
    clearTimeout(timer)
    dueAt = at
    timer = setTimeout(() => void round(), Math.max(0, ms))
    timer.unref()
  }
  const round = async (): Promise<void> => {
    dueAt = Number.POSITIVE_INFINITY
    const isRoutine = !dialled || failedBefore.length > 0 || performance.now() >= routineAt
    const there = new Set(peers().filter(peer => isRoutine || newPeers.has(peer)))
    newPeers.clear()
    const asked = [...new Set([...failedBefore.filter(peer => there.has(peer)), ...shuffled([...there])])].slice(
      0,
      PEERS_PER_ROUND,
    )
    if (asked.length === 0) return isRoutine ? undefined : within(routineAt - performance.now())
    if (isRoutine) routineAt = performance.now() + RECHECK_MS + randomInt(RECHECK_MS / 5)
    asking = true
    const signal = timeLimit(REQUEST_TIMEOUT_MS, stopping.signal)
    const answers = await Promise.all(asked.map(peer => ask(peer, signal).catch(() => undefined)))
    asking = false
    if (stopping.signal.aborted) return
    const failed = asked.filter((_, index) => answers[index] === false)
    const confirmed = failed.some(peer => failedBefore.includes(peer))
    const needsConfirming = failed.length > 0 && !confirmed && dialled
    failedBefore = failed
    const next = confirmed ? false : failed.length === 0 && answers.includes(true) ? true : dialled
    if (next !== dialled) changed(next)
    dialled = next
    within(needsConfirming ? CONFIRM_MS : newPeers.size > 0 ? FIRST_CHECK_MS : routineAt - performance.now())
  }

  return {
    scheduleCheck(peer) {
      if (peer === undefined) routineAt = 0
      else newPeers.add(peer)
      within(FIRST_CHECK_MS)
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
    throw new FleetError('corrupt', 'not a list of addresses')
  return raw as Address[]
}

/** Decodes the result of a dial back. Throws `corrupt` or `too-large`. */
export function decodeReached(body: Uint8Array): boolean {
  const raw = decode(body, 64)
  const [reached] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (typeof reached !== 'boolean') throw new FleetError('corrupt', 'malformed reachability response')
  return reached
}

function shuffled<T>(items: T[]): readonly T[] {
  for (let last = items.length - 1; last > 0; last--) {
    const other = randomInt(last + 1)
    ;[items[last], items[other]] = [items[other]!, items[last]!]
  }
  return items
}
