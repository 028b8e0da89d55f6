import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Session } from '../../../../daemon/network/admission/sessions.ts'
import { relayedAddress } from '../../../../daemon/network/relay/address.ts'
import { createReservations } from '../../../../daemon/network/relay/reservations.ts'
import { createMeteredRelaySearch, createRelaySearch } from '../../../../daemon/network/relay/search.ts'
import { createRelaySlots, RESERVATION_TTL_MS } from '../../../../daemon/network/relay/slots.ts'
import { type Address, generateKeyPair, type NodeId, nodeIdOf } from '../../../../protocol/index.ts'
import { quiet } from '../support.ts'

const node = (): NodeId => nodeIdOf(generateKeyPair().publicKey)
const through = (relay: NodeId, port = 1): Address =>
  relayedAddress({ relay, at: `/ip4/192.0.2.1/tcp/${port}` as Address })

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

describe('relay slots', () => {
  test('keeps a relay reservation as long as it is renewed, without leaking listeners', () => {
    const [slots, peer] = [createRelaySlots(), node()]
    slots.reserve(peer)
    const { signal } = slots.get(peer)!
    for (let count = 0; count < 20; count++) {
      vi.advanceTimersByTime(RESERVATION_TTL_MS - 1)
      slots.reserve(peer)
    }
    expect([signal.aborted, getEventListeners(signal, 'abort'), vi.getTimerCount()]).toEqual([false, [], 1])
    vi.advanceTimersByTime(RESERVATION_TTL_MS)
    expect([signal.aborted, slots.get(peer)]).toEqual([true, undefined])
  })

  test('refuses a 65th reservation but still renews existing reservations', () => {
    const [slots, peers] = [createRelaySlots(), Array.from({ length: 64 }, node)]
    for (const peer of [...peers, ...peers]) expect(slots.reserve(peer).status).toBe('OK')
    expect(slots.reserve(node()).status).toBe('RESERVATION_REFUSED')
  })
})

describe('the reservations of a node behind NAT', () => {
  function world(relays: number, isMetered = false) {
    const sessions = Array.from({ length: relays }, () => ({ peer: node() }) as Session)
    const reserve = vi.fn(async ({ peer }: Session) => [through(peer)])
    const changed = vi.fn()
    const reservations = createReservations({
      self: node(),
      circuits: { reserve },
      candidates: () => sessions,
      isMetered: () => isMetered,
      changed,
      log: quiet,
    })
    const tendIn = async (ms: number): Promise<void> => {
      await vi.advanceTimersByTimeAsync(ms)
      reservations.tend()
      await vi.advanceTimersByTimeAsync(0)
    }
    reservations.need(true)
    return { sessions, reserve, changed, reservations, tendIn }
  }

  test('renews all reservations before expiry without changing addresses', async () => {
    const { reserve, changed, tendIn } = world(5)
    await tendIn(0)
    changed.mockClear()
    await tendIn(0.6 * RESERVATION_TTL_MS)
    expect(reserve).toHaveBeenCalledTimes(6)
    expect(changed).not.toHaveBeenCalled()
  })

  test('a metered host holds one reservation', async () => {
    const { reservations, tendIn } = world(5, true)
    await tendIn(0)
    expect(reservations.addresses()).toHaveLength(1)
  })

  test('keeps the old relayed address during a renewal, then switches to the newly returned address', async () => {
    const { sessions, reserve, reservations, tendIn } = world(1)
    const { peer } = sessions[0]!
    reserve.mockImplementation(() => new Promise(resolve => setTimeout(resolve, 1_000, [through(peer, 2)])))
    await tendIn(0.6 * RESERVATION_TTL_MS)
    expect([reservations.uses(peer), reservations.addresses()]).toEqual([true, [through(peer)]])
    await tendIn(1_000)
    expect(reservations.addresses()).toEqual([through(peer, 2)])
  })

  test('drops the relayed address if a renewal fails, then makes a new reservation within seconds', async () => {
    const { reserve, reservations, tendIn } = world(1)
    reserve.mockRejectedValueOnce(new Error('timed out'))
    await tendIn(0.6 * RESERVATION_TTL_MS)
    expect(reservations.addresses()).toEqual([])
    await tendIn(3_000)
    expect(reservations.addresses()).toHaveLength(1)
  })

  test('moves a reservation to another relay when its current relay is no longer eligible', async () => {
    const { sessions, reservations, tendIn } = world(4)
    await tendIn(0)
    sessions.splice(
      sessions.findIndex(({ peer }) => reservations.uses(peer)),
      1,
    )
    await tendIn(0)
    expect(new Set(reservations.addresses())).toEqual(new Set(sessions.map(({ peer }) => through(peer))))
  })
})

describe('relay discovery', () => {
  const [self, relay] = [node(), node()]
  const state = { advertised: [through(self), through(relay)], linked: [], isUrgent: false }

  test('backs off between attempts to dial the relay that a neighbour uses', () => {
    const search = createRelaySearch(self)
    const times = [0, 4_000, 5_000, 14_000, 15_000]
    expect(times.filter(now => search(now, state)?.relay === relay)).toEqual([0, 5_000, 15_000])
  })

  test('a metered host without a relay tries another host, ever more rarely', () => {
    const isDue = createMeteredRelaySearch()
    const triesIn = (from: number, seconds: number) =>
      Array.from({ length: seconds }, (_, second) => from + second).filter(second => isDue(1_000 * second, true))
    expect(triesIn(0, 80)).toEqual([10, 30, 70])
    expect(triesIn(80, 86_400).length).toBeLessThan(12)
    expect(isDue(90_000_000, false)).toBe(false)
    expect(triesIn(90_001, 20)).toEqual([90_011])
  })

  test('waits before redialling a relay, unless this node is unreachable without it', () => {
    const search = createRelaySearch(self)
    search(0, state)
    expect(search(6_000, { ...state, linked: [relay] })).toBeUndefined()
    expect(search(60_000, state)).toBeUndefined()
    expect(search(60_000, { ...state, isUrgent: true })?.relay).toBe(relay)
  })
})
