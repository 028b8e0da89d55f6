import { expect, onTestFinished, test } from 'vitest'
import { createMembers, type MembersInit } from '../../../../daemon/cluster/members/members.ts'
import { ORIGIN } from '../../../../membership/coordinates/vivaldi.ts'
import { decodeFrame, encodeFrame, type Frame, lan } from '../../../../membership/index.ts'
import { millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { nodeNumber, record, T0, unsigned } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'

const [SELF, PEER] = [nodeNumber(0), nodeNumber(1)]

/** What a daemon does on the network when these bytes come over a link. */
async function upon(bytes: Uint8Array): Promise<{ sent: Frame[]; disconnected: NodeId[] }> {
  const sent: Frame[] = []
  const disconnected: NodeId[] = []
  const members = await createMembers({
    network: {
      self: SELF,
      send: (_peer: NodeId, frame: Uint8Array) => sent.push(decodeFrame(frame)),
      disconnect: (peer: NodeId) => disconnected.push(peer),
    },
    trust: { sign: unsigned },
    store: { peers: { load: async () => [] }, documents: { load: async () => [] } },
    profile: lan(),
    epoch: 1,
    record: record(SELF).body,
    now: () => millis(T0),
    exactNow: () => millis(T0),
    random: seededRandom(1),
    log: quiet,
  } as unknown as MembersInit)
  onTestFinished(members.stop)
  members.events.frame(PEER, bytes)
  return { sent, disconnected }
}

test('a probe is answered', async () => {
  const probe = encodeFrame({ type: 'probe', serial: 7 })
  expect(await upon(probe)).toMatchObject({ sent: [{ type: 'ack', serial: 7 }], disconnected: [] })
})

test.each([
  ['what is no msgpack', Uint8Array.of(0xc1)],
  ['a coordinate out of range', encodeFrame({ type: 'ack', serial: 1, coordinate: { ...ORIGIN, height: 11 } })],
])('%s costs its sender the link', async (_what, bytes) => {
  expect(await upon(bytes)).toEqual({ sent: [], disconnected: [PEER] })
})
