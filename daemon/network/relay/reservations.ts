import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import { type Address, backoffMs, type NodeId } from '../../../protocol/index.ts'
import type { Session } from '../admission/sessions.ts'
import type { Circuits } from './circuits.ts'
import { RESERVATION_TTL_MS } from './slots.ts'

/** The number of relays at which to hold a reservation. With three, the node stays reachable if two fail. */
const RELAYS = 3
/** The delay before asking again after a failure or a refusal. */
const RETRY_MS = { first: 2_000, last: 10 * 60_000 }
/**
 * The interval between renewals. Relays on fleetd 0.1 and 0.2 drop a reservation one TTL after its first renewal,
 * regardless of later renewals. With the extra second, a renewal arrives just after the drop and restores the
 * reservation.
 */
const RENEW_MS = RESERVATION_TTL_MS / 2 + 1_000

export interface Reservations {
  /** This node's relayed addresses. Empty while relays are not needed. */
  addresses(): readonly Address[]
  /** Sets whether this node needs relays. */
  need(needed: boolean): void
  /** Drops, renews and replaces reservations. Call when links change, and every few seconds. */
  tend(): void
  /** Whether this node holds a reservation at that relay. */
  uses(relay: NodeId): boolean
}

export interface ReservationsInit {
  readonly self: NodeId
  readonly circuits: Pick<Circuits, 'reserve'>
  /** Peers that we dialled and hold a link to, and that need no relay themselves. */
  readonly candidates: () => readonly Session[]
  readonly isMetered?: () => boolean
  readonly changed: () => void
  readonly log: Logger
}

/** Holds reservations at a few relays while this node needs them. A reservation ends when its connection closes. */
export function createReservations(init: ReservationsInit): Reservations {
  const { self, circuits, candidates, isMetered, changed, log } = init
  const held = new Map<Session, readonly Address[]>()
  /**
   * When to renew or retry the reservation on each connection. On a new connection, a reservation is requested at once.
   */
  const next = new WeakMap<Session, { readonly at: number; readonly failures: number }>()
  let needed = false
  let isReserving = false
  let announced = ''

  const addresses = (): readonly Address[] => [...held.values()].flat()
  const reserve = async (session: Session): Promise<void> => {
    const relay = session.peer
    try {
      const addresses = await circuits.reserve(session)
      if (addresses.length === 0) throw new Error('the relay granted a reservation without a usable address')
      if (!held.has(session)) log.info({ relay, addresses }, `this node can be reached through relay ${relay}`)
      held.set(session, addresses)
      next.set(session, { at: performance.now() + RENEW_MS, failures: 0 })
    } catch (error) {
      held.delete(session)
      const failures = next.get(session)?.failures ?? 0
      const at = performance.now() + backoffMs(RETRY_MS, failures)
      next.set(session, { at, failures: failures + 1 })
      log.debug({ relay, reason: String(error) }, 'failed to get a relay reservation from a peer')
    }
  }
  const isDue = (session: Session): boolean =>
    (held.has(session) || held.size < (isMetered?.() ? 1 : RELAYS)) && performance.now() >= (next.get(session)?.at ?? 0)
  const tend = (): void => {
    const usable = needed ? candidates() : []
    for (const session of held.keys()) {
      if (usable.includes(session)) continue
      held.delete(session)
      next.delete(session)
    }
    if (addresses().join() !== announced) {
      announced = addresses().join()
      changed()
    }
    const [due] = isReserving ? [] : ranked(self, usable.filter(isDue))
    if (due === undefined) return
    isReserving = true
    void reserve(due).then(() => {
      isReserving = false
      tend()
    })
  }

  return {
    addresses,
    need(now) {
      needed = now
      tend()
    },
    tend,
    uses: relay => [...held.keys()].some(({ peer }) => peer === relay),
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
