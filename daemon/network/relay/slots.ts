import { setMaxListeners } from 'node:events'
import type { PeerId } from '@libp2p/interface'
import type { ReservationStore } from '../libp2p/patches/index.ts'

/** The maximum number of concurrent reservations. Each costs a few hundred bytes on an existing connection. */
const RESERVATIONS = 64
/** How long a reservation lasts without renewal. A departed member's reservation is freed only when it expires. */
export const RESERVATION_TTL_MS = 60 * 60_000
/** The byte and time (ms) limits of one relayed connection. When either is reached, the two peers must reconnect. */
const LIMIT = { data: 64n * 1024n ** 3n, duration: 12 * 60 * 60_000 } as const

/** The reservations that this relay has granted. The signal of each aborts when it expires. */
export function createRelaySlots(): ReservationStore {
  const slots = new Map<string, { readonly expired: AbortController; readonly timer: NodeJS.Timeout }>()
  const remove = (peer: PeerId | string): void => {
    clearTimeout(slots.get(String(peer))?.timer)
    slots.delete(String(peer))
  }

  return {
    reserve(peer) {
      const old = slots.get(String(peer))
      if (old === undefined && slots.size >= RESERVATIONS) return { status: 'RESERVATION_REFUSED' }
      clearTimeout(old?.timer)
      const expired = old?.expired ?? new AbortController()
      // Remove the listener limit: each relayed connection adds a listener, and connections are limited elsewhere.
      setMaxListeners(0, expired.signal)
      const timer = setTimeout(() => {
        remove(peer)
        expired.abort()
      }, RESERVATION_TTL_MS).unref()
      slots.set(String(peer), { expired, timer })
      return { status: 'OK', expire: Math.round((Date.now() + RESERVATION_TTL_MS) / 1000) }
    },
    get(peer) {
      const slot = slots.get(String(peer))
      return slot && { limit: LIMIT, signal: slot.expired.signal }
    },
    removeReservation: remove,
    clear: () => [...slots.keys()].forEach(remove),
  }
}
