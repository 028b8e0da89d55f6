import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { tcp } from '@libp2p/tcp'
import { createLibp2p, type Libp2p, type Libp2pInit } from 'libp2p'
import { onTestFinished } from 'vitest'

/** Starts a libp2p node on loopback, with none of fleetd's code but what is in `init`. */
export async function stockNode(init: Libp2pInit = {}): Promise<Libp2p> {
  const node = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    ...init,
  })
  onTestFinished(() => node.stop())
  return node
}
