import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createCheckup } from '../../../../daemon/cluster/checkup/index.ts'
import { CHECKUP, clockOf, serveCheckup } from '../../../../daemon/cluster/checkup/peer.ts'
import type { Network, RequestHandler } from '../../../../daemon/network/index.ts'
import { type Address, encode, FleetError, type Millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { nodeId } from '../../api/http/fake/index.ts'

const answerOf = CHECKUP.response.decode
const ms = (value: number): Millis => value as Millis
const [SELF, BETA, GAMMA] = [nodeId(), nodeId(), nodeId()]
const at = (host: string): readonly Address[] => [`/ip4/${host}/tcp/7946` as Address]

function checkupHandler(
  tcpProbe: Network['tcpProbe'],
  init: Omit<Parameters<typeof serveCheckup>[0], 'network'>,
): RequestHandler {
  const serve = vi.fn<Network['serve']>()
  serveCheckup({ ...init, network: { serve, tcpProbe } })
  return serve.mock.calls[0]![1]
}

test('measures clock offset to within half the round-trip time', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: -1_000_000, max: 1_000_000 }),
      fc.nat(5_000),
      fc.nat(5_000),
      fc.nat(5_000),
      (ahead, there, takes, back) => {
        const asked = 10_000_000
        const came = asked + there + ahead
        const { aheadMs, errorMs } = clockOf(ms(asked), ms(asked + there + takes + back), [
          ms(came),
          ms(came + takes),
          'open',
        ])
        expect(Math.abs(aheadMs - ahead)).toBeLessThanOrEqual(errorMs)
        expect(errorMs).toBeCloseTo((there + back) / 2)
      },
    ),
  )
})

test('rejects a malformed checkup reply', () => {
  expect(answerOf(encode([1, 2, 'none']))).toEqual([1, 2, 'none'])
  for (const wrong of [[1, 2], [1, 2, 'ajar'], [-1, 2, 'open'], 'open', { 0: 1 }])
    expect(() => answerOf(encode(wrong)), JSON.stringify(wrong)).toThrow(FleetError)
  expect(() => answerOf(new Uint8Array(4_096))).toThrow(FleetError)
})

test("rate-limits each peer's checkup requests, and probes the peer only at its advertised addresses", async () => {
  let time = 5_000
  const knocked: (readonly Address[])[] = []
  const tcpProbe: Network['tcpProbe'] = async addresses => {
    knocked.push(addresses)
    return 'refused'
  }
  const answer = checkupHandler(tcpProbe, {
    addressesOf: node => (node === BETA ? at('192.0.2.2') : []),
    now: () => ms(time),
  })
  const asked = (from: NodeId) => Promise.resolve(answer(from, encode(at('198.51.100.1')), AbortSignal.timeout(1_000)))
  expect(answerOf(await asked(BETA))).toEqual([5_000, 5_000, 'refused'])
  time += 999
  await expect(asked(BETA)).rejects.toThrow('too many checkup requests')
  expect(answerOf(await asked(GAMMA))[2]).toBe('refused')
  time += 1
  await asked(BETA)
  expect(knocked).toEqual([at('192.0.2.2'), [], at('192.0.2.2')])
})

test('a checkup of a large fleet queries a sample of live and failed members, tolerating malformed replies', async () => {
  const others = Array.from({ length: 200 }, (_, index) => ({
    id: nodeId(),
    name: `m${index}`,
    addresses: at('192.0.2.9'),
    status: index < 20 ? ('failed' as const) : index < 25 ? ('left' as const) : ('alive' as const),
  }))
  const served = new Map<string, RequestHandler>()
  let time = 7
  let requests = 0
  let damagedChunks = 2
  const checkup = createCheckup({
    network: {
      self: SELF,
      links: () => [],
      tcpProbe: async () => 'open',
      async request(node) {
        requests += 1
        if (others.find(({ id }) => id === node)!.status === 'failed') throw new FleetError('unavailable', 'gone')
        return new Uint8Array([1, 2, 3])
      },
      serve: (service, handler) => void served.set(service, handler),
    },
    members: () => [{ id: SELF, name: 'me', status: 'alive', addresses: at('192.0.2.1') }, ...others],
    disk: async () => ({ path: '/', used: 1, quota: 2, free: 3, minFree: 4 }),
    healthScore: () => 1,
    damagedChunks: () => damagedChunks,
    twin: () => null,
    now: () => ms(time),
    wall: () => 6.5,
    random: seededRandom(1),
  })
  expect([...served.keys()]).toEqual(['checkup'])
  const { peers, ...rest } = await checkup.run(AbortSignal.timeout(5_000))
  expect(rest).toMatchObject({ at: 7, wall: 6, healthScore: 1, damagedChunks: 2, links: 0, twin: null })
  const count = (status: string): number => peers.filter(peer => peer.status === status).length
  expect([count('alive'), count('failed'), peers.length]).toEqual([24, 8, 32])
  expect(new Set(peers.map(({ silence }) => silence))).toContain('gone')
  for (const { clock, back, silence } of peers) expect([clock, back, typeof silence]).toEqual([null, null, 'string'])
  // A checkup repeated this soon reuses the earlier peer results, because peers would reject new requests under their
  // rate limit and so appear unresponsive. The local host's state is always read again.
  time += 1_249
  damagedChunks = 0
  expect(await checkup.run(AbortSignal.timeout(5_000))).toMatchObject({ peers, at: 1_256, damagedChunks: 0 })
  expect(requests).toBe(32)
  time += 1
  await checkup.run(AbortSignal.timeout(5_000))
  expect(requests).toBe(64)
  await expect(checkup.run(AbortSignal.abort(new Error('not wanted')))).rejects.toThrow('not wanted')
})

test("consecutive checkups stay under a peer's rate limit, even if the first request arrived late", async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const now = () => ms(Date.now())
  const tcpProbe = async () => 'open' as const
  const peer = checkupHandler(tcpProbe, { addressesOf: () => [], now })
  const latencies = [900, 0]
  const checkup = createCheckup({
    network: {
      self: SELF,
      links: () => [],
      tcpProbe,
      serve: () => undefined,
      async request(_node, _service, bytes) {
        await new Promise(resolve => setTimeout(resolve, latencies.shift()))
        return peer(SELF, bytes, new AbortController().signal)
      },
    },
    members: () => [{ id: BETA, name: 'beta', status: 'alive', addresses: at('192.0.2.2') }],
    disk: async () => ({ path: '/', used: 1, quota: 2, free: 3, minFree: 4 }),
    healthScore: () => 0,
    damagedChunks: () => 0,
    twin: () => null,
    now,
    wall: now,
    random: seededRandom(1),
  })
  for (const run of ['first', 'second']) {
    const report = checkup.run(new AbortController().signal)
    await vi.advanceTimersByTimeAsync(1_300)
    expect((await report).peers, run).toMatchObject([{ silence: null }])
  }
  expect(latencies).toEqual([])
})
