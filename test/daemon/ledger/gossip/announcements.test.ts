import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { Announcements, serveAnnouncements } from '../../../../daemon/ledger/gossip/announcements.ts'
import { ANNOUNCEMENT, encodeDelta, type NodeId, sign } from '../../../../protocol/index.ts'
import { FLEET, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'

const same = (bytes: Buffer) => (other: Uint8Array) => bytes.equals(other)

/** Creates a voter and two other nodes that can all fetch announced ledger values from each other. */
function nodes() {
  const handlers = new Map<NodeId, (from: NodeId, body: Uint8Array) => Promise<Uint8Array>>()
  const fetched: number[] = []
  const all = NODES.slice(0, 3).map(self => {
    const network = {
      serve: (_service: string, handler: never) => handlers.set(self, handler),
      async request(to: NodeId, _service: string, body: Uint8Array) {
        const answer = await handlers.get(to)!(self, body)
        fetched.push(answer.byteLength)
        return answer
      },
    }
    const announcements = new Announcements('web', network as never)
    serveAnnouncements(network as never, () => announcements)
    return announcements
  })
  let version = 0
  let bytes = randomBytes(50_000)
  function write(moreBytes: number) {
    bytes = Buffer.concat([bytes, randomBytes(moreBytes)])
    return { bytes, announcement: all[0]!.add({ value: { epoch: 1, version: ++version }, bytes } as never) }
  }
  return { near: all[1]!, far: all[2]!, write, fetched }
}

test('fetches the first ledger value in full and rebuilds later values from deltas', async () => {
  const { near, write, fetched } = nodes()
  for (const { bytes, announcement } of [write(0), write(100), write(1_000)])
    expect(await near.take(announcement, NODES[0]!, true)).toSatisfy(same(bytes))
  expect(fetched).toHaveLength(1)
})

test('nodes fetch a ledger change from a neighbour if it is too large to fit in its announcement', async () => {
  const { near, far, write, fetched } = nodes()
  for (const moreBytes of [0, 1_380, 10_000]) {
    const { bytes, announcement } = write(moreBytes)
    const signed = sign(ANNOUNCEMENT, FLEET.id, NOW, { ...announcement, group: 'g'.repeat(128) }, [FLEET.operator])
    expect(signed.bytes.byteLength).toBeLessThan(2_000)
    const both = [near.take(announcement, NODES[0]!, true), far.take(announcement, NODES[1]!, true)]
    for (const taken of await Promise.all(both)) expect(taken).toSatisfy(same(bytes))
  }
  expect(fetched.map(bytes => Math.round(bytes / 1_000))).toEqual([50, 50, 10, 10])
})

test('fetches the full ledger value after a missed announcement', async () => {
  const { near, write } = nodes()
  await near.take(write(0).announcement, NODES[0]!, true)
  write(100)
  const { bytes, announcement } = write(100)
  expect(await near.take(announcement, NODES[0]!, true)).toSatisfy(same(bytes))
})

test('ignores a duplicate announcement of a value that is no longer cached', async () => {
  const { near, write } = nodes()
  const all = []
  for (let count = 0; count < 10; count++) {
    all.push(write(10).announcement)
    await near.take(all.at(-1)!, NODES[0]!, true)
  }
  expect(all.map(announcement => near.take(announcement, NODES[0]!, true))).toEqual(all.map(() => undefined))
})

test('ignores a ledger announcement if its delta is invalid or the neighbour cannot supply the value', async () => {
  const { near, far, write } = nodes()
  const { announcement } = write(0)
  expect(await far.take(announcement, NODES[1]!, true)).toBeUndefined()
  const delta = encodeDelta(new Uint8Array(), randomBytes(20))
  expect(await near.take({ ...announcement, delta }, NODES[0]!, true)).toBeUndefined()
})

test("a flood of announcements from non-voters does not evict a voter's announcement", async () => {
  const { write } = nodes()
  const network = { request: () => new Promise(() => {}) }
  const node = new Announcements('web', network as never)
  const [first, second] = [write(0), write(100)]
  const delta = encodeDelta(new Uint8Array(), first.bytes)
  await node.take({ ...first.announcement, delta }, NODES[0]!, true)
  const unanswered = { ...second.announcement, delta: null }
  void node.take(unanswered, NODES[1]!, false)
  for (let count = 0; count < 50; count++)
    void node.take({ ...unanswered, notice: randomBytes(unanswered.notice.byteLength) }, NODES[1]!, false)
  expect(await node.take(second.announcement, NODES[0]!, true)).toSatisfy(same(second.bytes))
})
