import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createReplicator, type Replicator } from '../../../../daemon/images/replicas/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { FleetError, millis, type NodeId, sha256 } from '../../../../protocol/index.ts'
import type { StoredImage, WantedCopies } from '../../../../rollout/index.ts'
import { member } from '../../host/handlers/support.ts'
import { quiet } from '../../network/support.ts'

// Tests replication among simulated members that see each other's health reports. A simulated download completes as
// soon as any member has the image.

const IMAGE = sha256(Buffer.from('image'))
const CHUNK = sha256(Buffer.from('chunk'))
const STORED = {
  digest: IMAGE,
  manifest: { name: 'shop', version: 'v1', size: 100 },
  index: [{ digest: CHUNK, length: 100 }],
} as unknown as StoredImage

interface Node {
  readonly id: NodeId
  readonly replicator: Replicator
  has: boolean
  room: number
  view: MemberSnapshot
}

let nodes: Node[]
let wanted: WantedCopies[]
beforeEach(() => {
  vi.useFakeTimers()
  nodes = []
  wanted = []
})
afterEach(async () => {
  const stopped = Promise.all(nodes.map(({ replicator }) => replicator.stop()))
  await vi.advanceTimersByTimeAsync(1_000)
  await stopped
  vi.useRealTimers()
})

function add(name: string, change: Partial<MemberSnapshot> = {}): Node {
  const view = member(name, change)
  const isKnown = (): boolean => nodes.some(other => other.has)
  const node: Node = {
    id: view.id,
    has: false,
    room: 1_000,
    view,
    replicator: createReplicator({
      self: view.id,
      wanted: () => wanted,
      images: {
        get: () => (node.has ? STORED : undefined),
        async learn(_image, signal) {
          while (!isKnown()) {
            signal.throwIfAborted()
            await new Promise(resolve => setTimeout(resolve, 500))
          }
          return STORED
        },
        async fetch(_image, { signal }) {
          signal.throwIfAborted()
          if (node.room < 100) throw new FleetError('no-space', 'full')
          node.has = true
          return STORED
        },
      },
      has: () => node.has,
      hasRoom: async bytes => bytes <= node.room,
      // Health reports reach all members instantly.
      members: () =>
        nodes.map(({ view, has, replicator }) => ({ ...view, whole: has ? [IMAGE] : [], full: replicator.isFull() })),
      now: () => Date.now(),
      log: quiet,
      onChange: () => undefined,
    }),
  }
  nodes.push(node)
  return node
}
const want = (copies: number): void => {
  wanted = copies === 0 ? [] : [{ image: IMAGE, name: 'shop', copies }]
  for (const { replicator } of nodes) replicator.consider()
}
const holders = (): NodeId[] => nodes.filter(({ has }) => has).map(({ id }) => id)
const retaining = (): NodeId[] =>
  nodes.filter(({ replicator }) => replicator.kept().includes(IMAGE)).map(({ id }) => id)
const lineUp = (): readonly NodeId[] => nodes[0]!.replicator.status(IMAGE)!.holders.map(({ node }) => node)
const seconds = (count: number) => vi.advanceTimersByTimeAsync(count * 1_000)

test('the host that built an image retains it until the image has enough replicas', async () => {
  for (const name of ['a', 'b', 'c', 'd', 'e']) add(name)
  want(2)
  const builder = nodes.find(({ id }) => !lineUp().includes(id))!
  builder.has = true
  expect(retaining()).toContain(builder.id)
  await seconds(1)
  expect(holders().sort()).toEqual([builder.id, ...lineUp()].sort())
  await seconds(1)
  expect(retaining().sort()).toEqual([...lineUp()].sort())
  want(0)
  expect(retaining()).toEqual([])
  expect(nodes[0]!.replicator.status(IMAGE)).toBeUndefined()
})

test('replaces a failed replica holder, but not a holder that is only restarting', async () => {
  for (const name of ['a', 'b', 'c', 'd']) add(name).has = name === 'a'
  want(2)
  await seconds(1)
  const before = lineUp()
  const gone = nodes.find(({ id }) => id === before[0])!
  const others = nodes.filter(({ id }) => !before.includes(id))
  for (const other of others) other.has = false

  gone.view = { ...gone.view, status: 'failed', since: millis(Date.now()) }
  await seconds(6)
  expect(others.some(({ has }) => has)).toBe(false)
  expect(others[0]!.replicator.status(IMAGE)!.holders.filter(({ whole }) => whole)).toHaveLength(1)
  gone.view = { ...gone.view, status: 'alive', since: millis(Date.now()) }
  await seconds(20)
  expect(others.some(({ has }) => has)).toBe(false)

  gone.view = { ...gone.view, status: 'failed', since: millis(Date.now()) }
  await seconds(20)
  expect(others.filter(({ has }) => has)).toHaveLength(1)
  expect(lineUp()).not.toContain(gone.id)
})

test('does not replicate to a host whose image store is full, until the host has space again', async () => {
  for (const name of ['a', 'b', 'c', 'd']) add(name)
  want(2)
  const [first] = lineUp()
  const full = nodes.find(({ id }) => id === first)!
  full.room = 10
  nodes.find(({ id }) => !lineUp().includes(id))!.has = true
  await seconds(12)
  expect(full.replicator.isFull()).toBe(true)
  expect(full.has).toBe(false)
  expect(lineUp()).not.toContain(full.id)
  expect(nodes[0]!.replicator.status(IMAGE)!.holders.map(({ whole }) => whole)).toEqual([true, true])

  full.room = 1_000
  await seconds(620)
  expect(full.replicator.isFull()).toBe(false)
  expect(full.has).toBe(true)
  expect(lineUp()).toContain(full.id)
})

test('does not place image replicas on intermittent members', async () => {
  add('a').has = true
  add('b', { class: 'intermittent' })
  want(2)
  await seconds(10)
  expect(lineUp()).toEqual([nodes[0]!.id])
  expect(holders()).toEqual([nodes[0]!.id])
})
