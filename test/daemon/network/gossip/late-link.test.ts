import { setTimeout as sleep } from 'node:timers/promises'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createGossip } from '../../../../daemon/network/gossip/gossip.ts'
import { createNode } from '../../../../daemon/network/libp2p/node.ts'
import { generateKeyPair, quiet } from '../support.ts'

/** Has a peer open its gossip stream before this end of the link is up. `outcome` says what became of the stream. */
async function earlyStream() {
  const node = await createNode({ key: generateKeyPair(), lanOnly: false }, () => {})
  const sessions = { handle: vi.fn() }
  const gossip = await createGossip(node, sessions as never, 'fleet', () => 'accept', quiet)
  onTestFinished(async () => {
    vi.useRealTimers()
    await gossip.stop()
    await node.libp2p.stop()
  })
  const closing = new AbortController()
  const { peerId } = node.libp2p
  const connection = {
    remotePeer: peerId,
    remoteAddr: multiaddr('/ip4/127.0.0.1/tcp/1'),
    direction: 'inbound',
    status: 'closed',
  }
  const session = { peer: peerId.toString(), connection, closed: closing.signal }
  const stream = { source: [], async sink() {}, async close() {}, abort() {} }
  const state = { outcome: 'waiting' }
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  sessions.handle.mock.lastCall![1](session, stream).then(
    () => (state.outcome = 'read'),
    () => (state.outcome = 'refused'),
  )
  return { state, join: () => gossip.join(session as never), close: () => closing.abort() }
}

test('a gossip stream waits for a slow link, since the peer would never open another', async () => {
  const { state, join } = await earlyStream()
  await vi.advanceTimersByTimeAsync(60_000)
  join()
  await sleep(0)
  expect(state.outcome).toBe('read')
})

test('it stops waiting when the connection closes', async () => {
  const { state, close } = await earlyStream()
  close()
  await sleep(0)
  expect(state.outcome).toBe('refused')
})
