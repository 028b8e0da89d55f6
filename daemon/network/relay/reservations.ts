import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import type { Address, NodeId } from '../../../protocol/index.ts'
import type { Session } from '../sessions.ts'
import type { Circuits } from './circuits.ts'

/** Reservations to hold, so that the node stays reachable if two relays fail. */
const RELAYS = 3
/** How long to wait before asking a peer that refused a reservation. */
const RETRY_AFTER_MS = 10 * 60_000

export interface Reservations {
  /** This node's relayed addresses. Empty while relays are not needed. */
  addresses(): readonly Address[]
  /** Sets whether this node needs relays. */
  need(needed: boolean): void
  /** Replaces missing reservations. Call when links change. */
  tend(): void
  /** The reservation at this relay is over, or about to be renewed. */
  ended(relay: NodeId): void
}

export interface ReservationsInit {
  readonly self: NodeId
  readonly circuits: Circuits
  /** Peers that we dialled and hold a link to. */
  readonly candidates: () => readonly Session[]
  readonly changed: () => void
  readonly log: Logger
}

/** Keeps reservations at a few peers while they are needed. Each ends with the connection that made it. */
export function createReservations({ self, circuits, candidates, changed, log }: ReservationsInit): Reservations {
  const held = new Map<Session, readonly Address[]>()
  const refused = new Map<NodeId, number>()
  let needed = false
  let work: Promise<void> = Promise.resolve()

  const reserve = async (session: Session): Promise<void> => {
    try {
      const addresses = await circuits.reserve(session)
      if (session.closed.aborted || !needed || addresses.length === 0) return
      held.set(session, addresses)
      session.closed.addEventListener('abort', () => lost(session), { once: true })
      log.info({ relay: session.peer, addresses }, `this node can be reached through ${session.peer}`)
    } catch (error) {
      refused.set(session.peer, performance.now() + RETRY_AFTER_MS)
      setTimeout(tend, RETRY_AFTER_MS + 1_000).unref()
      log.debug({ relay: session.peer, reason: String(error) }, 'a peer does not relay for this node')
    }
  }
  const lost = (session: Session): void => {
    if (!held.delete(session)) return
    changed()
    tend()
  }
  const run = async (): Promise<void> => {
    const before = held.size
    for (const session of ranked(self, candidates())) {
      if (!needed || held.size >= RELAYS) break
      const holds = [...held.keys()].some(({ peer }) => peer === session.peer)
      if (!holds && performance.now() >= (refused.get(session.peer) ?? 0)) await reserve(session)
    }
    if (held.size > before) changed()
  }
  const tend = (): void => {
    work = work.then(run)
  }

  return {
    addresses: () => [...held.values()].flat(),
    need(now) {
      needed = now
      if (now) return tend()
      if (held.size === 0) return
      held.clear()
      changed()
    },
    tend,
    ended(relay) {
      const session = [...held.keys()].find(({ peer }) => peer === relay)
      // During a renewal this waits for it, which avoids briefly withdrawing the address.
      if (session !== undefined) circuits.reserve(session).catch(() => lost(session))
    },
  }
}

/** Ranks relays by rendezvous hashing, which spreads the load and stays stable as peers change. */
function ranked(self: NodeId, sessions: readonly Session[]): readonly Session[] {
  const weight = ({ peer }: Session): string => createHash('sha256').update(`${self} ${peer}`).digest('hex')
  return sessions
    .map(session => [weight(session), session] as const)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, session]) => session)
}
