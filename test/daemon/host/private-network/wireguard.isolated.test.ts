import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { WireGuard } from '../../../../daemon/host/private-network/wireguard.ts'
import { ipNumber } from '../../../../protocol/input/ipv4.ts'

const [FIRST, SECOND, MOVED, LEARNED] = ['10.0.0.2:7946', '192.0.2.2:7946', '192.0.2.3:7946', '198.51.100.9:40123']

/** The interface's only peer, as WireGuard has it. */
const peer = vi.hoisted(() => ({ endpoint: '', handshakeAt: 0 }))

vi.mock('../../../../daemon/host/private-network/tools.ts', () => ({
  toolPath: () => '',
  async runTool(_tool: string, args: readonly string[]) {
    if (args.includes('endpoint')) peer.endpoint = args[args.indexOf('endpoint') + 1]!
    const row = `peer\t(none)\t${peer.endpoint}\t10.48.1.0/24\t${Math.floor(peer.handshakeAt / 1000)}`
    return args.includes('dump') ? `secret\town\t7946\toff\n${row}\n` : '[]'
  },
}))

let wireGuard: WireGuard

function startDaemon(): void {
  wireGuard = new WireGuard('network.key', { port: 7946 })
}

/** Lets time pass, and returns the endpoint that the peer has once its advertised ones have been applied. */
async function endpointAfter(seconds: number, endpoints = [FIRST, SECOND]): Promise<string> {
  vi.advanceTimersByTime(seconds * 1000)
  await wireGuard.apply('own', [{ key: 'peer', endpoints, blocks: [ipNumber('10.48.1.0')] }])
  return peer.endpoint
}

function handshakeFrom(endpoint: string): void {
  Object.assign(peer, { endpoint, handshakeAt: Date.now() })
}

beforeEach(() => {
  vi.useFakeTimers()
  Object.assign(peer, { endpoint: '(none)', handshakeAt: 0 })
  startDaemon()
})
afterEach(() => void vi.useRealTimers())

test("a peer's addresses are tried in turn until there is a session", async () => {
  const tried = []
  for (const seconds of [0, 5, 5, 10]) tried.push(await endpointAfter(seconds))
  expect(tried).toEqual([FIRST, FIRST, SECOND, FIRST])
})

test('an endpoint that WireGuard has learned is kept, also over a restart and when the peer advertises others', async () => {
  await endpointAfter(0)
  handshakeFrom(LEARNED)
  expect([await endpointAfter(60), await endpointAfter(5, [MOVED])]).toEqual([LEARNED, LEARNED])
  startDaemon()
  expect(await endpointAfter(60)).toBe(LEARNED)
})

test('a learned endpoint gives way to the advertised ones once its session has expired', async () => {
  await endpointAfter(0)
  handshakeFrom(LEARNED)
  expect([await endpointAfter(175), await endpointAfter(10)]).toEqual([LEARNED, FIRST])
})

test('an endpoint is replaced at once when the peer stops advertising it', async () => {
  handshakeFrom(await endpointAfter(0))
  expect(await endpointAfter(1, [MOVED])).toBe(MOVED)
})
