import { getEventListeners } from 'node:events'
import { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import type { Transport } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test, vi } from 'vitest'
import { replaceReservationStore, reserveOnce } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { createRelaySlots } from '../../../../../daemon/network/relay/slots.ts'
import { stockNode } from './fixture.ts'

/** Starts a relay, and a client that is connected to it. */
async function relayAndClient(options: Parameters<typeof circuitRelayServer>[0] = {}) {
  const relay = await stockNode({ services: { server: circuitRelayServer(options) } })
  let transport!: Transport
  const relayed = components => {
    transport = circuitRelayTransport()(components)
    return transport
  }
  // The transport demands the identify service, which it needs only to find relays by itself.
  const identify = () => ({ [Symbol.for('@libp2p/service-capabilities')]: ['@libp2p/identify'] })
  const client = await stockNode({ transports: [tcp(), relayed], services: { identify } })
  await client.dial(relay.getMultiaddrs())
  return { relay, server: relay.services.server, client, transport }
}

test('the relay uses the replaced store, and the client asks it again for each renewal', async () => {
  const { relay, server, client, transport } = await relayAndClient()
  const slots = createRelaySlots()
  const store = { ...slots, reserve: vi.fn(slots.reserve), get: vi.fn(slots.get) }
  replaceReservationStore(server, store)
  await reserveOnce(transport, relay.peerId)
  const addresses = await reserveOnce(transport, relay.peerId)
  expect(addresses.map(bytes => String(multiaddr(bytes)))).toEqual(relay.getMultiaddrs().map(String))
  expect(store.reserve.mock.calls.map(([peer]) => String(peer))).toEqual([client.peerId, client.peerId].map(String))
  expect(store.get).toHaveBeenCalled()
  await relay.stop()
  expect(slots.get(client.peerId)).toBeUndefined()
})

test("the relay's own store still leaks a listener at each renewal", async () => {
  const { relay, server, client, transport } = await relayAndClient()
  for (const _ of [1, 2, 3]) await reserveOnce(transport, relay.peerId)
  expect(getEventListeners(server.reservations.get(client.peerId).signal, 'abort')).toHaveLength(3)
})

test("the client's own store still drops a reservation while it renews it", async () => {
  // The library renews only a reservation that has less than ten minutes left.
  const { relay, transport } = await relayAndClient({ reservations: { reservationTtl: 60_000 } })
  const removed = vi.fn()
  transport.reservationStore.addEventListener('relay:removed', removed)
  for (const _ of [1, 2]) await transport.reservationStore.addRelay(relay.peerId, 'configured')
  expect(removed).toHaveBeenCalledOnce()
})
