// The relay library cannot renew reservations. The relay's end leaks a listener at each renewal (js-libp2p#3560), and
// expires a reservation one TTL after its first renewal. The client's end drops a reservation while it renews it
// (js-libp2p#3582). Neither store can be passed in, and reserving through the public listener leaks that listener.
import type { PeerId, Transport } from '@libp2p/interface'

/** The reservations that a relay has granted. */
export interface ReservationStore {
  /** Grants or renews a reservation. `expire` is in Unix seconds. */
  reserve(peer: PeerId): { readonly status: 'OK' | 'RESERVATION_REFUSED'; readonly expire?: number }
  /** Looks up a peer's reservation. Aborting `signal` closes the connections relayed to the peer. */
  get(
    peer: PeerId | string,
  ): { readonly limit: { data: bigint; duration: number }; readonly signal: AbortSignal } | undefined
  removeReservation(peer: PeerId): void
  clear(): void
}

export function replaceReservationStore(relayServer: object, reservationStore: ReservationStore): void {
  Object.assign(relayServer, { reservationStore })
}

interface Internals {
  readonly reservationStore: {
    addRelay(peer: PeerId, type: 'configured'): Promise<{ details: { reservation: { addrs: Uint8Array[] } } }>
    cancelReservations(): void
  }
}

/** Makes or renews a reservation that the library then forgets. Returns the relay's encoded multiaddrs. */
export async function reserveOnce(relayTransport: Transport, relay: PeerId): Promise<Uint8Array[]> {
  const { reservationStore } = relayTransport as unknown as Internals
  const { details } = await reservationStore.addRelay(relay, 'configured')
  reservationStore.cancelReservations()
  return details.reservation.addrs
}
