import { once } from 'node:events'
import type { Socket } from 'node:net'
import { tcp } from '@libp2p/tcp'
import { expect, test } from 'vitest'
import { detachServer, socketOf } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { stockNode } from './fixture.ts'

test('a detached listener gets only the sockets passed to it, and each is the source of its connection', async () => {
  let detached!: ReturnType<typeof detachServer>
  const sockets: (Socket | undefined)[] = []
  const connectionProtector = () => ({
    async protect(raw) {
      sockets.push(socketOf(raw))
      return raw
    },
  })
  const detaching = components => {
    const transport = tcp()(components)
    const createListener = transport.createListener.bind(transport)
    transport.createListener = options => {
      const listener = createListener(options)
      expect(listener.server.listenerCount('connection')).toBe(1)
      detached = detachServer(listener)
      return listener
    }
    return transport
  }
  const server = await stockNode({ transports: [detaching], connectionProtector })
  const client = await stockNode({ connectionProtector })

  const dialling = client.dial(server.getMultiaddrs())
  const [accepted] = await once(detached.server, 'connection')
  detached.toLibp2p(accepted)
  await dialling
  expect(sockets.map(socket => socket?.localPort).sort()).toEqual([accepted.localPort, accepted.remotePort].sort())
  expect(sockets).toContain(accepted)
})
