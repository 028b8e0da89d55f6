import {
  type Address,
  backoffMs,
  type Millis,
  millis,
  type NodeId,
  type Random,
  withJitter,
} from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'

/** The peer with the greater id waits at least this long before dialling, to avoid a simultaneous open. */
const YIELD_MS = 300
/** A link that breaks sooner than this is flapping, so the next attempt backs off. */
const STABLE_LINK_MS = 10_000
/**
 * Limits on concurrent dials and on the number of lost (failed) peers being redialled. A lost peer is dialled only
 * while fewer than MAX_LOST_DIALS dials are in flight, which leaves room to dial live neighbours.
 */
const MAX_DIALS = 16
const MAX_LOST = 32
const MAX_LOST_DIALS = 8
/** A metered node pays for each handshake, and keeps only one link. */
const MAX_METERED_LOST_DIALS = 2
/**
 * If more than MAX_LOST peers are lost, only a sample of them is redialled, and a new sample is drawn after this long.
 * The interval doubles each time until a link comes up.
 */
const RESAMPLE_MS = 10_000
/** A dial with no reported result after this long counts as failed. */
const DIAL_TIMEOUT_MS = 30_000
/** The maximum number of pending join addresses, and the maximum number of dials to an address found by mDNS. */
const MAX_JOIN_TARGETS = 64
const MAX_DISCOVERED_ATTEMPTS = 5
/**
 * How often to redial a previously working join address while any members are lost, in case they can be reached through
 * that address.
 */
const REJOIN_INTERVAL_MS = 10 * 60_000
/** If a redial is refused within this time after the link broke, the peer's process has just died. */
const RECENT_BREAK_MS = 15_000

interface Attempt {
  failures: number
  nextAt: Millis
  /** When the dial in flight started. */
  dialling: Millis | undefined
}

interface Link {
  readonly since: Millis
  unwantedSince: Millis | undefined
}

/** A join address. */
interface JoinTarget extends Attempt {
  readonly peer: NodeId | undefined
  readonly addresses: readonly Address[]
  /**
   * After a successful dial, the address is not dialled again before this time, unless this node has no link to the
   * fleet.
   */
  restsUntil: Millis
}

export interface RedialInit {
  readonly self: NodeId
  readonly profile: Profile
  readonly random: Random
  /** Returns the peers that the overlay wants a link to. The same Set object is returned until they change. */
  readonly wanted: () => ReadonlySet<NodeId>
  /** The lost peers that this node is responsible for redialling. */
  readonly lost: () => readonly NodeId[]
  /** Changes whenever `wanted` or `lost` may have changed. */
  readonly version: () => number
  readonly addressesOf: (node: NodeId) => readonly Address[]
  /** Whether to keep a link that this node does not need, because the peer may need it. */
  readonly keep: (node: NodeId) => boolean
  /** True if this node has no link to the fleet. */
  readonly cutOff: () => boolean
  readonly isMetered: () => boolean
  connect(peer: NodeId | undefined, addresses: readonly Address[]): void
  release(peer: NodeId): void
}

export interface Redial {
  wake(now: Millis): void
  nextAt(): number
  linkUp(now: Millis, peer: NodeId): void
  linkDown(now: Millis, peer: NodeId): void
  failed(now: Millis, peer: NodeId | undefined, addresses: readonly Address[]): void
  /** Dials join addresses until they answer, and again whenever this node is cut off. */
  seek(now: Millis, peer: NodeId | undefined, addresses: readonly Address[]): void
  /** Resets the backoff for a peer that has new addresses or has come back. */
  retry(now: Millis, peer: NodeId): void
  /** Resets all backoffs after this host's network changed. */
  retryAll(now: Millis): void
  linked(peer: NodeId): boolean
  /** True if the link to this peer broke recently. */
  brokeRecently(now: Millis, peer: NodeId): boolean
  links(): ReadonlyMap<NodeId, unknown>
}

/**
 * Decides which connections to open and release. Neighbours and nearby lost members are dialled with backoff for as
 * long as their addresses are known, so a partition of any length heals within `redialLast`.
 */
export function createRedial(init: RedialInit, start: Millis): Redial {
  const { self, profile, random } = init
  const links = new Map<NodeId, Link>()
  const attempts = new Map<NodeId, Attempt>()
  const joinTargets = new Map<string, JoinTarget>()
  const brokeAt = new Map<NodeId, Millis>()
  let targets: ReadonlySet<NodeId> = new Set()
  let seenVersion = -1
  let chosenUntil = Number.POSITIVE_INFINITY
  let chosenFor = RESAMPLE_MS
  let nextAt: number = start

  const backoff = (failures: number): number =>
    withJitter(backoffMs({ first: profile.redialFirst, last: profile.redialLast }, failures), random)
  const soon = (at: number): void => {
    nextAt = Math.min(nextAt, at)
  }
  const retarget = (now: Millis): void => {
    if (seenVersion === init.version() && now < chosenUntil) return
    chosenFor = seenVersion === init.version() ? Math.min(profile.redialLast, 2 * chosenFor) : RESAMPLE_MS
    seenVersion = init.version()
    const wanted = init.wanted()
    const lost = init.lost()
    chosenUntil = lost.length > MAX_LOST ? now + chosenFor : Number.POSITIVE_INFINITY
    targets = new Set([...wanted, ...random.shuffle(lost).slice(0, MAX_LOST)])
    for (const peer of targets) {
      if (attempts.has(peer) || links.has(peer)) continue
      const wait = !wanted.has(peer)
        ? random.int(profile.redialFirst)
        : self < peer
          ? 0
          : YIELD_MS + random.int(YIELD_MS)
      attempts.set(peer, { failures: 0, nextAt: millis(now + wait), dialling: undefined })
    }
    for (const [peer, attempt] of attempts)
      if (!targets.has(peer) && attempt.dialling === undefined) attempts.delete(peer)
    for (const [peer, link] of links) {
      if (wanted.has(peer) || init.keep(peer)) link.unwantedSince = undefined
      else link.unwantedSince ??= now
    }
  }
  const failedAttempt = (now: Millis, attempt: Attempt): void => {
    attempt.dialling = undefined
    attempt.nextAt = millis(now + backoff(attempt.failures))
    attempt.failures += 1
    soon(attempt.nextAt)
  }
  /**
   * Returns the earliest time to dial a join address again. An address that has already answered is still worth
   * redialling, because its DNS name may now resolve to unknown nodes.
   */
  const restsUntil = ({ peer, restsUntil }: JoinTarget): number => {
    // If this node has a link and is still cut off, the address led to another device.
    if (init.cutOff()) return links.size === 0 ? 0 : restsUntil - REJOIN_INTERVAL_MS + profile.redialLast
    if (peer !== undefined && links.has(peer)) return Number.POSITIVE_INFINITY
    return restsUntil > 0 && init.lost().length === 0 ? Number.POSITIVE_INFINITY : restsUntil
  }

  /** Starts the dials that are due and schedules the next wake. */
  const dial = (now: Millis): void => {
    let inFlight = 0
    for (const attempt of [...attempts.values(), ...joinTargets.values()]) {
      if (attempt.dialling === undefined) continue
      if (now - attempt.dialling >= DIAL_TIMEOUT_MS) failedAttempt(now, attempt)
      else {
        inFlight += 1
        soon(attempt.dialling + DIAL_TIMEOUT_MS)
      }
    }
    const begin = (
      attempt: Attempt,
      peer: NodeId | undefined,
      addresses: readonly Address[],
      most = MAX_DIALS,
    ): void => {
      if (now < attempt.nextAt) return soon(attempt.nextAt)
      // Too many dials are in flight. This attempt is retried when one of them ends.
      if (inFlight >= most) return
      if (addresses.length === 0) return failedAttempt(now, attempt)
      attempt.dialling = now
      inFlight += 1
      soon(now + DIAL_TIMEOUT_MS)
      init.connect(peer, addresses)
    }
    const wanted = init.wanted()
    const maxLostDials = init.isMetered() ? MAX_METERED_LOST_DIALS : MAX_LOST_DIALS
    for (const [peer, attempt] of attempts) {
      if (attempt.dialling !== undefined || !targets.has(peer)) continue
      begin(attempt, peer, init.addressesOf(peer), wanted.has(peer) ? MAX_DIALS : maxLostDials)
    }
    for (const [name, seek] of joinTargets) {
      if (seek.dialling !== undefined) continue
      const rests = restsUntil(seek)
      if (now < rests) {
        soon(rests)
        continue
      }
      if (seek.peer !== undefined && seek.failures >= MAX_DISCOVERED_ATTEMPTS) joinTargets.delete(name)
      else begin(seek, seek.peer, seek.addresses)
    }
  }
  const prune = (now: Millis): void => {
    for (const [peer, link] of links) {
      if (link.unwantedSince === undefined) continue
      if (now - link.unwantedSince < profile.unwantedGrace) {
        soon(link.unwantedSince + profile.unwantedGrace)
        continue
      }
      link.unwantedSince = now
      soon(now + profile.unwantedGrace) // check again: an open request or channel may keep the link up
      init.release(peer)
    }
    for (const [peer, at] of brokeAt) if (now - at > RECENT_BREAK_MS) brokeAt.delete(peer)
  }

  const retry = (now: Millis, attempt: Attempt): void => {
    if (attempt.dialling !== undefined) return
    attempt.failures = 0
    attempt.nextAt = millis(Math.min(attempt.nextAt, now + random.int(profile.redialFirst)))
    soon(attempt.nextAt)
  }

  return {
    links: () => links,
    linked: peer => links.has(peer),
    brokeRecently: (now, peer) => now - (brokeAt.get(peer) ?? Number.NEGATIVE_INFINITY) <= RECENT_BREAK_MS,
    wake(now) {
      if (seenVersion !== init.version()) soon(now)
      if (now < nextAt) return
      nextAt = chosenUntil
      retarget(now)
      nextAt = chosenUntil
      dial(now)
      prune(now)
    },
    nextAt: () => (seenVersion === init.version() ? nextAt : 0),
    linkUp(now, peer) {
      for (const seek of joinTargets.values()) {
        // `linkUp` does not say which join address answered, so assume that all did. Failures are still reported
        // separately.
        if (seek.peer !== undefined || seek.dialling === undefined) continue
        seek.dialling = undefined
        seek.restsUntil = millis(now + REJOIN_INTERVAL_MS)
        seek.failures = 0
      }
      soon(now)
      if (links.has(peer)) return
      chosenFor = RESAMPLE_MS
      const unwanted = !init.wanted().has(peer) && !init.keep(peer)
      links.set(peer, { since: now, unwantedSince: unwanted ? now : undefined })
      if (unwanted) soon(now + profile.unwantedGrace)
      const attempt = attempts.get(peer)
      if (attempt !== undefined) attempt.dialling = undefined
      attempts.delete(peer)
      // Drop the peer's join addresses to make room for others. Its member record supplies its addresses from now on.
      for (const [name, seek] of joinTargets) if (seek.peer === peer) joinTargets.delete(name)
    },
    linkDown(now, peer) {
      const link = links.get(peer)
      if (link === undefined) return
      links.delete(peer)
      brokeAt.set(peer, now)
      if (targets.has(peer)) {
        // Redial quickly, because a refused connection proves that the peer's process is gone. If the link is flapping,
        // back off instead.
        const flaps = now - link.since < STABLE_LINK_MS
        const wait = flaps ? backoff(0) / 2 : (self < peer ? 0 : YIELD_MS / 2) + random.int(YIELD_MS / 2)
        attempts.set(peer, { failures: flaps ? 1 : 0, nextAt: millis(now + wait), dialling: undefined })
        soon(now + wait)
      }
      if (init.cutOff()) soon(now)
    },
    failed(now, peer, addresses) {
      const attempt = peer === undefined ? undefined : attempts.get(peer)
      if (peer !== undefined && attempt !== undefined) {
        // Move the peer to the back of the queue, so that the peers at the front cannot starve the others of dials.
        attempts.delete(peer)
        attempts.set(peer, attempt)
        failedAttempt(now, attempt)
      }
      soon(now)
      const seek = joinTargets.get(addresses.join(' '))
      if (seek === undefined) return
      seek.restsUntil = millis(0)
      failedAttempt(now, seek)
    },
    seek(now, peer, addresses) {
      const name = addresses.join(' ')
      if (name === '' || (peer !== undefined && links.has(peer))) return
      if (joinTargets.has(name) || joinTargets.size >= MAX_JOIN_TARGETS) return
      joinTargets.set(name, { peer, addresses, restsUntil: millis(0), failures: 0, nextAt: now, dialling: undefined })
      soon(now)
    },
    retry(now, peer) {
      const attempt = attempts.get(peer)
      if (attempt !== undefined) retry(now, attempt)
    },
    retryAll(now) {
      for (const attempt of [...attempts.values(), ...joinTargets.values()]) retry(now, attempt)
    },
  }
}
