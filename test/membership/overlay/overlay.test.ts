import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createOverlay } from '../../../membership/overlay/overlay.ts'
import { createRings, type Role } from '../../../membership/overlay/rings.ts'
import { createNodeIndex } from '../../../membership/state/node-index.ts'
import { placementOf, RINGS } from '../../../membership/state/placement.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { caseCount } from '../../sim/seeds.ts'
import { nodeNumber } from '../support.ts'

const nodes = (count: number, from = 0): NodeId[] =>
  Array.from({ length: count }, (_, index) => nodeNumber(from + index))
const overlayOf = (self: NodeId, live: readonly NodeId[], lost: readonly NodeId[] = []) => {
  const overlay = createOverlay(self, createNodeIndex())
  for (const node of live) overlay.put(node, 'live')
  for (const node of lost) overlay.put(node, 'lost')
  return overlay
}

test('ring lookups match a sorted-list model after nodes are added, lost or removed in any order', async () => {
  const change = fc.tuple(fc.constantFrom<Role>('live', 'lost', 'none'), fc.nat({ max: 12 }))
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 60, size: 'max' }), fc.nat({ max: 14 }), (changes, asked) => {
      const nodeIndex = createNodeIndex()
      const rings = createRings(nodeIndex)
      const model = new Map<NodeId, Role>()
      for (const [role, index] of changes) {
        rings.put(nodeNumber(index), role)
        model.set(nodeNumber(index), role)
      }
      for (const [node, role] of model) expect(nodeIndex.lookup(node) === undefined).toBe(role === 'none')
      const isLive = (node: NodeId): boolean => model.get(node) === 'live'
      const place = placementOf(nodeNumber(asked))
      const others = nodes(15)
        .filter(node => node !== place.node)
        .map(placementOf)
      const orders = place.at.map((here, ring) => {
        const ahead = ({ at }: typeof place): number => (at[ring]! - here + 2 ** 48) % 2 ** 48
        return others.toSorted((a, b) => ahead(a) - ahead(b)).map(({ node }) => node)
      })
      for (const [ring, clockwise] of orders.entries())
        for (const direction of [1, -1] as const) {
          const order = direction === 1 ? clockwise : clockwise.toReversed()
          const passed: NodeId[] = []
          const nearest = rings.nearest(place, ring, direction, ({ node }) => passed.push(node))?.node
          expect(nearest).toBe(order.find(isLive))
          const before = nearest === undefined ? order : order.slice(0, order.indexOf(nearest))
          expect(passed).toEqual(before.filter(node => model.get(node) === 'lost'))
        }
      for (const other of others) {
        const between = Math.min(
          ...orders.map(order => order.slice(0, order.indexOf(other.node)).filter(isLive).length),
        )
        expect([between, between + 1].map(limit => rings.isNear(place, other, limit))).toEqual([false, true])
      }
    }),
  )
})

test('neighbour links are mutual and limited to two per ring, and a small fleet is fully connected', () => {
  for (const count of [2, 11, 12, 40]) {
    const all = nodes(count)
    const views = new Map(all.map(node => [node, overlayOf(node, all)]))
    for (const [node, overlay] of views) {
      const neighbours = overlay.neighbours()
      if (count <= 2 * RINGS + 1) expect(neighbours.length).toBe(count - 1)
      expect(neighbours.length).toBeLessThanOrEqual(2 * RINGS)
      for (const other of neighbours) expect(views.get(other)!.neighbours()).toContain(node)
    }
  }
})

test('every node is monitored by a peer, and other nodes agree on that assignment', () => {
  const all = nodes(60)
  const views = all.map(node => overlayOf(node, all))
  const observed = new Set(views.flatMap(view => view.successors()))
  expect(observed.size).toBe(60)
  for (const [index, view] of views.entries())
    for (const subject of view.successors()) expect(views[0]!.mayObserve(all[index]!, subject)).toBe(true)
})

test('a node accepts one peer as the monitor of another even if their member lists differ slightly', () => {
  const all = nodes(60)
  const observer = all[5]!
  const subject = overlayOf(observer, all).successors()[0]!
  const more = overlayOf(all[0]!, [...all, ...nodes(5, 100)])
  expect(more.mayObserve(observer, subject)).toBe(true)
  more.put(subject, 'lost')
  expect(more.mayObserve(observer, subject)).toBe(true)
  more.put(observer, 'none')
  expect(more.mayObserve(observer, subject)).toBe(true)
})

test('only a bounded number of nodes may monitor a given node in a large fleet', () => {
  const all = nodes(400)
  const view = overlayOf(all[0]!, all)
  const may = all.filter(node => view.mayObserve(node, all[1]!))
  expect(may.length).toBeGreaterThanOrEqual(RINGS)
  expect(may.length).toBeLessThanOrEqual(2 * RINGS * RINGS)
})

test('every failed node is redialled by one to ten live nodes', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 40 }), fc.integer({ min: 1, max: 40 }), (alive, gone) => {
      const live = nodes(alive)
      const lost = nodes(gone, 1_000)
      const callers = new Map(lost.map(node => [node, 0]))
      for (const self of live)
        for (const node of overlayOf(self, live, lost).lostNearby()) callers.set(node, callers.get(node)! + 1)
      for (const count of callers.values()) {
        expect(count).toBeGreaterThanOrEqual(1)
        expect(count).toBeLessThanOrEqual(2 * RINGS)
      }
    }),
    { numRuns: caseCount(30) },
  )
})

test('the overlay reaches all of 200 nodes within six hops', () => {
  const all = nodes(200)
  const links = new Map(all.map(node => [node, overlayOf(node, all).neighbours()]))
  let reached = new Set([all[0]!])
  let steps = 0
  for (; reached.size < all.length && steps < 6; steps++)
    reached = new Set([...reached, ...[...reached].flatMap(node => links.get(node)!)])
  expect(reached.size).toBe(200)
})

test('a node outside the overlay rings connects to three peers, and keeps the other two if one fails', () => {
  const self = nodeNumber(999)
  const overlay = overlayOf(self, nodes(30))
  const before = overlay.attachments()
  expect(before.length).toBe(3)
  overlay.put(before[0]!, 'lost')
  const after = overlay.attachments()
  expect(after.slice(0, 2)).toEqual(before.slice(1))
})

test("the overlay's version number increases when the set of nearby nodes changes", async () => {
  const all = nodes(60)
  const overlay = createOverlay(all[0]!, createNodeIndex())
  const derived = (): string => [...overlay.neighbours(), '|', ...overlay.lostNearby()].sort().join()
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.nat({ max: 58 }), fc.constantFrom('live', 'lost', 'none')), { maxLength: 80 }),
      changes => {
        for (const [index, role] of changes) {
          const before = { version: overlay.version, derived: derived() }
          overlay.put(all[index + 1]!, role as 'live')
          if (derived() !== before.derived) expect(overlay.version).toBeGreaterThan(before.version)
        }
      },
    ),
  )
  for (const node of all) overlay.put(node, 'live')
  const settled = overlay.version
  const hasUnassigned = nodes(200, 1_000)
  for (const node of hasUnassigned) overlay.put(node, 'live')
  expect(overlay.version - settled).toBeLessThan(hasUnassigned.length / 2)
})
