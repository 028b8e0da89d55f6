import type { Libp2p } from 'libp2p'
import { expect, test } from 'vitest'
import { skipPeerStoreUpdates } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { stockNode } from './fixture.ts'

/** Opens a stream, and returns the protocols that the two ends have then recorded. */
async function recordedProtocols(prepare: (node: Libp2p) => void): Promise<string[]> {
  const [client, server] = [await stockNode(), await stockNode()]
  for (const node of [client, server]) prepare(node)
  const handled = Promise.withResolvers()
  await server.handle('/test', handled.resolve)
  await client.dialProtocol(server.getMultiaddrs(), '/test')
  await handled.promise
  return [...(await client.peerStore.all()), ...(await server.peerStore.all())].flatMap(peer => peer.protocols)
}

test("libp2p still records a new stream's protocol at both ends", async () => {
  expect(await recordedProtocols(() => {})).toEqual(['/test', '/test'])
})

test('a patched node records no protocols', async () => {
  expect(await recordedProtocols(skipPeerStoreUpdates)).toEqual([])
})
