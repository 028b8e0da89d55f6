import { type GossipSub, type GossipsubOpts, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { type PeerId, type StreamHandler, StrictNoSign, type Topology } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { encode } from 'it-length-prefixed'
import { onTestFinished } from 'vitest'
import { textOfId } from '../../../../daemon/network/gossip/choking.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'
import { eventually } from '../../../support/wait.ts'

export const newPeer = async (): Promise<PeerId> => peerIdFromPrivateKey(await generateKeyPair('Ed25519'))

export const frameOf = (control: Partial<RPC.ControlMessage>): RPC => ({
  subscriptions: [],
  messages: [],
  control: { ihave: [], iwant: [], graft: [], prune: [], idontwant: [], ...control },
})

/**
 * A real gossipsub that is not yet started, with pretended neighbours. It is driven through public members only. A
 * message's data is also its id.
 */
export async function loneGossipsub(options: Partial<GossipsubOpts> = {}) {
  const privateKey = await generateKeyPair('Ed25519')
  let topology: Topology
  let onStream: StreamHandler
  const registrar = {
    async handle(_protocol: string, handler: StreamHandler) {
      onStream = handler
    },
    async register(_protocol: string, given: Topology) {
      topology = given
    },
    async unhandle() {},
    unregister() {},
  }
  const pubsub = gossipsub({
    globalSignaturePolicy: StrictNoSign,
    msgIdFn: ({ data }) => data,
    msgIdToStrFn: textOfId,
    allowPublishToZeroTopicPeers: true,
    awaitRpcMessageHandler: true,
    tagMeshPeers: false,
    ...options,
  })({ privateKey, peerId: peerIdFromPrivateKey(privateKey), registrar, logger: silentLogger } as never) as GossipSub
  onTestFinished(() => pubsub.stop())

  const sent: { peer: string; frame: RPC }[] = []
  const stream = { protocol: '/meshsub/1.2.0', source: [], async sink() {}, async close() {}, abort() {} }
  const connectionTo = (remotePeer: PeerId) => ({
    remotePeer,
    remoteAddr: multiaddr('/ip4/127.0.0.1/tcp/1'),
    status: 'open',
    direction: 'outbound',
    newStream: async () => stream,
  })
  return {
    pubsub,
    sent,
    /** Connects a neighbour, and adds it to the mesh of each topic. */
    async connect(peer: PeerId, ...topics: string[]): Promise<void> {
      const name = peer.toString()
      topology.onConnect!(peer, connectionTo(peer) as never)
      await eventually('the stream to open', () => pubsub.streamsOutbound.has(name), { everyMs: 1 })
      pubsub.streamsOutbound.get(name)!.push = bytes => void sent.push({ peer: name, frame: RPC.decode(bytes) })
      for (const topic of topics) pubsub.mesh.set(topic, (pubsub.mesh.get(topic) ?? new Set<string>()).add(name))
    },
    disconnect: (peer: PeerId): void => topology.onDisconnect!(peer),
    /** Resolves once gossipsub has handled the message. */
    receive: (from: PeerId, topic: string, byte: number): Promise<void> =>
      pubsub.handleReceivedRpc(from, { subscriptions: [], messages: [{ topic, data: Uint8Array.of(byte) }] }),
    /** Sends gossipsub encoded frames on a new stream, so that they pass through its decoder. */
    stream(from: PeerId, ...frames: RPC[]): void {
      const source = frames.map(frame => encode.single(RPC.encode(frame)))
      onStream({ connection: connectionTo(from), stream: { ...stream, source } } as never)
    },
  }
}
