import { EventEmitter } from 'node:events'
import { start, stop } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, onTestFinished, test, vi } from 'vitest'
import { replaceMdnsSocket } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { silentLogger } from '../../../../../daemon/network/libp2p/silent-logger.ts'
import { newPeer } from '../../gossip/fixture.ts'

const fakeSocket = () =>
  Object.assign(new EventEmitter(), { query: vi.fn(), respond: vi.fn(), destroy: vi.fn(done => done()) })

async function discoveryOn(socket: ReturnType<typeof fakeSocket>) {
  const peer = await newPeer()
  const addressManager = { getAddresses: () => [multiaddr(`/ip4/10.0.0.1/tcp/1/p2p/${peer}`)] }
  // If the patch stops working, the library's own socket is neither bound to the mDNS port nor sends to the LAN.
  const discovery = mdns({ ip: '127.0.0.1', port: 0 })({ logger: silentLogger, addressManager } as never)
  replaceMdnsSocket(discovery, () => socket)
  onTestFinished(() => stop(discovery))
  await start(discovery)
  return { peer, discovery }
}

test('the library asks, answers and discovers through the replaced socket', async () => {
  const [asking, answering] = [fakeSocket(), fakeSocket()]
  const [{ discovery }, { peer }] = [await discoveryOn(asking), await discoveryOn(answering)]
  const found: string[] = []
  discovery.addEventListener('peer', ({ detail }) => found.push(detail.id.toString()))
  expect(asking.query).toHaveBeenCalledOnce()
  answering.emit('query', asking.query.mock.calls[0]![0])
  asking.emit('response', { answers: answering.respond.mock.calls[0]![0], additionals: [] })
  expect(found).toEqual([peer.toString()])
})

test('the library destroys the socket when it stops, and takes one again when it restarts', async () => {
  const socket = fakeSocket()
  const { discovery } = await discoveryOn(socket)
  await stop(discovery)
  expect(socket.destroy).toHaveBeenCalledOnce()
  await start(discovery)
  expect(socket.query).toHaveBeenCalledTimes(2)
})
