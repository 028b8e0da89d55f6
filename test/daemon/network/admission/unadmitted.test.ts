import { once } from 'node:events'
import type { Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { endpointOf } from '../../../../daemon/network/addresses/address.ts'
import {
  ADMISSION_BYTES,
  HANDSHAKE_BYTES,
  metered,
  unadmittedTurn,
} from '../../../../daemon/network/admission/unadmitted.ts'
import { pacedSocket } from '../../../../daemon/network/mdns/multicast.ts'
import { LIMITS } from '../../../../protocol/index.ts'
import { afterNoise, afterYamux } from '../../../fuzz/admission/client.ts'
import { newIdentity } from '../../../fuzz/admission/noise.ts'
import { dial, join, line, repeated, socketPipe, YAMUX, yamuxHeader } from '../../../fuzz/admission/wire.ts'
import { libp2pMember } from '../fixtures.ts'

async function* piecesOf(...sizes: number[]): AsyncGenerator<Uint8Array> {
  for (const size of sizes) yield new Uint8Array(size)
}

async function sizesOf(source: AsyncIterable<{ byteLength: number }>): Promise<number[]> {
  const sizes: number[] = []
  for await (const { byteLength } of source) sizes.push(byteLength)
  return sizes
}

test('splits data from a peer that is not yet admitted into pieces of at most 256 bytes', async () => {
  expect(await sizesOf(metered(piecesOf(600, 12), 612, () => {}).source)).toEqual([256, 256, 88, 12])
})

test.each([
  ['one byte too many', [600, 13]],
  ['a run of empty pieces', new Array(100).fill(0)],
])('aborts a connection that sends %s before admission', async (_, sizes) => {
  const abort = vi.fn()
  await expect(sizesOf(metered(piecesOf(...sizes), 612, abort).source)).rejects.toThrow('more than 612 bytes')
  expect(abort).toHaveBeenCalledOnce()
})

test('loses no data if the pre-admission byte limit is lifted while a buffer is partly read', async () => {
  const { source, lift } = metered(piecesOf(600, 100_000), 612, () => {})
  await source.next()
  lift()
  expect(await sizesOf(source)).toEqual([344, 100_000])
})

test('yields to the event loop when peers that are not yet admitted take too much processing time', async () => {
  let now = 0
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now)
  onTestFinished(() => clock.mockRestore())
  const order: (number | 'turn')[] = []
  const work = [0, 1, 2, 3].map(async index => {
    await unadmittedTurn()
    now += 6
    order.push(index)
    if (index === 0) setImmediate(() => order.push('turn'))
  })
  await Promise.all(work)
  expect(order).toEqual([0, 1, 'turn', 2, 3])
})

test('an mDNS socket delivers packets asynchronously, and drops packets when its queue is full', async () => {
  const socket = pacedSocket('udp4', 2)
  onTestFinished(() => void socket.close())
  const delivered: unknown[] = []
  socket.on('message', packet => delivered.push(packet))
  for (const packet of [1, 2, 3]) socket.emit('message', packet)
  expect(delivered).toEqual([])
  await unadmittedTurn()
  socket.emit('message', 4)
  await unadmittedTurn()
  expect(delivered).toEqual([1, 2, 4])
})

const FLOOD = 2 * ADMISSION_BYTES
const floods: Record<string, (socket: Socket) => Promise<void>> = {
  'protocol proposals': async socket => socketPipe(socket).write(repeated(line('ls'), 2 * HANDSHAKE_BYTES)),
  'muxer proposals': async socket => (await afterNoise(socket, newIdentity())).write(repeated(line('ls'), FLOOD)),
  pings: async socket =>
    (await afterYamux(socket, newIdentity())).write(repeated(yamuxHeader(YAMUX.ping, YAMUX.syn, 0, 1), FLOOD)),
  'data for a stream that does not exist': async socket =>
    (await afterYamux(socket, newIdentity())).write(join(yamuxHeader(YAMUX.data, 0, 9, 2 ** 31), Buffer.alloc(FLOOD))),
}

// The test's timeout is shorter than the admission timeout, so a closed connection must be due to the flood.
test.each(Object.keys(floods))(
  'closes the connection of an unadmitted peer that sends a flood of %s',
  { timeout: LIMITS.admission - 2_000 },
  async name => {
    const { network, addresses } = await libp2pMember('fleet')
    onTestFinished(() => network.stop())
    const socket = dial(endpointOf(addresses[0]!).port)
    const closed = once(socket, 'close').catch(() => {})
    await floods[name]!(socket)
    socket.on('data', () => {}).resume()
    await closed
    expect(socket.destroyed).toBe(true)
  },
)
