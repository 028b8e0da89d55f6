import { expect, onTestFinished, test } from 'vitest'
import { createMembers, type MembersInit } from '../../../../daemon/cluster/members/members.ts'
import { ORIGIN } from '../../../../membership/coordinates/vivaldi.ts'
import { decodeFrame, encodeFrame, type Frame, lan } from '../../../../membership/index.ts'
import { millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { nodeNumber, record, T0, unsigned } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'

const [SELF, PEER] = [nodeNumber(0), nodeNumber(1)]

async function start(network = {}) {
  const sent: Frame[] = []
  const disconnected: NodeId[] = []
  const members = await createMembers({
    network: {
      self: SELF,
      send: (_peer: NodeId, frame: Uint8Array) => sent.push(decodeFrame(frame)),
      disconnect: (peer: NodeId) => disconnected.push(peer),
      links: () => [],
      addresses: () => record(SELF).body.addresses,
      publish: () => {},
      ...network,
    },
    trust: { sign: unsigned },
    store: {
      peers: { load: async () => [] },
      devices: { load: async () => undefined },
      documents: { load: async () => [] },
    },
    profile: lan(),
    epoch: 1,
    record: record(SELF).body,
    now: () => millis(T0),
    exactNow: () => millis(T0),
    random: seededRandom(1),
    log: quiet,
  } as unknown as MembersInit)
  onTestFinished(members.stop)
  return { members, sent, disconnected }
}

/**
 * Delivers `bytes` to a new daemon as a frame. Returns which frames the daemon sent and which peers it disconnected.
 */
async function upon(bytes: Uint8Array): Promise<{ sent: Frame[]; disconnected: NodeId[] }> {
  const { members, sent, disconnected } = await start()
  members.events.frame(PEER, bytes)
  return { sent, disconnected }
}

test('syncs with a peer that connected while membership was starting', async () => {
  const { members, sent } = await start({ links: () => [PEER] })
  expect(members.links()).toEqual([PEER])
  expect(sent).toMatchObject([{ type: 'digest' }])
})

test('advertises an address that the host acquired while membership was starting', async () => {
  const addresses = ['/ip4/192.0.2.9/tcp/7946']
  const { members } = await start({ addresses: () => addresses })
  expect(members.record().addresses).toEqual(addresses)
})

test('replies to a probe with an ack', async () => {
  const probe = encodeFrame({ type: 'probe', serial: 7 })
  expect(await upon(probe)).toMatchObject({ sent: [{ type: 'ack', serial: 7 }], disconnected: [] })
})

test.each([
  ['invalid msgpack', Uint8Array.of(0xc1)],
  ['a coordinate out of range', encodeFrame({ type: 'ack', serial: 1, coordinate: { ...ORIGIN, height: 11 } })],
])('disconnects a peer that sends %s', async (_what, bytes) => {
  expect(await upon(bytes)).toEqual({ sent: [], disconnected: [PEER] })
})
