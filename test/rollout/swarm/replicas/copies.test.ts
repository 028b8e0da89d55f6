import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type CopiesOrder, type Digest, type NodeId, type Statement, sha256 } from '../../../../protocol/index.ts'
import {
  createAssignment,
  createCopyOrders,
  pickReplicaHolders,
  type ReplicaCandidate,
  type ZonedNode,
} from '../../../../rollout/index.ts'

const zone = fc.constantFrom('a', 'b', 'c')
const places: fc.Arbitrary<ZonedNode[]> = fc.uniqueArray(
  fc.record({ id: fc.stringMatching(/^[a-z]{1,6}$/).map(id => id as NodeId), zone }),
  { minLength: 1, maxLength: 14, selector: ({ id }) => id },
)
const count = fc.integer({ min: 1, max: 6 })
const image = sha256(Buffer.from('image'))

test('picks the requested number of members to store an image, regardless of member order', async () => {
  await fc.assert(
    fc.property(fc.string(), places, count, (name, all, copies) => {
      const holders = pickReplicaHolders(name, all, copies)
      expect(new Set(holders).size).toBe(Math.min(copies, all.length))
      expect(pickReplicaHolders(name, [...all].reverse(), copies)).toEqual(holders)
    }),
  )
})

test('moves at most one replica when a member joins or leaves', async () => {
  await fc.assert(
    fc.property(fc.string(), places, count, (name, all, copies) => {
      const holders = pickReplicaHolders(name, all, copies)
      for (const gone of all) {
        const rest = pickReplicaHolders(
          name,
          all.filter(each => each !== gone),
          copies,
        )
        const fresh = rest.filter(each => !holders.includes(each))
        expect(fresh.length).toBeLessThanOrEqual(holders.includes(gone.id) ? 1 : 0)
        expect(holders.filter(each => each !== gone.id && !rest.includes(each))).toEqual([])
      }
    }),
    { numRuns: 500 },
  )
})

test('spreads replicas evenly across zones', async () => {
  await fc.assert(
    fc.property(fc.string(), places, count, (name, all, copies) => {
      const holders = pickReplicaHolders(name, all, copies)
      const perZone = new Map(
        [...new Set(all.map(({ zone }) => zone))].map(zone => {
          const there = all.filter(each => each.zone === zone)
          return [zone, { room: there.length, kept: there.filter(({ id }) => holders.includes(id)).length }]
        }),
      )
      const most = Math.max(...[...perZone.values()].map(({ kept }) => kept))
      for (const { room, kept } of perZone.values()) if (kept < room) expect(kept).toBeGreaterThanOrEqual(most - 1)
    }),
  )
})

test('distributes the replicas of many images evenly across members', () => {
  const nodes = Array.from({ length: 20 }, (_, at) => ({ id: `node-${at}` as NodeId, zone: 'z' }))
  const load = new Map<NodeId, number>()
  for (let at = 0; at < 2_000; at++)
    for (const holder of pickReplicaHolders(`team/app-${at}`, nodes, 3)) load.set(holder, (load.get(holder) ?? 0) + 1)
  // Each member should hold about 300 replicas, with a standard deviation of 16.
  expect(Math.min(...nodes.map(({ id }) => load.get(id) ?? 0))).toBeGreaterThan(200)
  expect(Math.max(...load.values())).toBeLessThan(400)
})

test('does not assign an image to a member whose store is full, unless the member already has the image', async () => {
  const candidates = fc.array(fc.record({ full: fc.boolean(), has: fc.boolean() }), { minLength: 14, maxLength: 14 })
  await fc.assert(
    fc.property(places, candidates, count, (all, states, copies) => {
      const members: ReplicaCandidate[] = all.map((place, at) => ({
        ...place,
        full: states[at]!.full,
        holds: () => states[at]!.has,
      }))
      const able = members.filter(member => !member.full || member.holds(image))
      const holders = createAssignment(members)({ image, name: 'shop', copies })
      expect(holders).toEqual(pickReplicaHolders('shop', able, copies))
      expect(createAssignment(members)({ image, name: 'shop', copies }, 2).slice(0, copies)).toEqual(holders)
    }),
  )
})

test('the most recently set replica count for an image wins, in any arrival order', async () => {
  const order = fc.record({
    image: fc.constantFrom('x', 'y').map(name => sha256(Buffer.from(name))),
    copies: fc.nat(5),
    clock: fc.nat(4),
  })
  await fc.assert(
    fc.property(
      fc.array(order, { maxLength: 12 }),
      fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
      (all, shuffle) => {
        const statements = all.map(
          ({ clock, ...body }, at) =>
            ({ id: sha256(Buffer.from(String(at))), clock, body }) as unknown as Statement<CopiesOrder>,
        )
        const outcome = (list: typeof statements): [Digest, Digest][] => {
          const orders = createCopyOrders()
          for (const each of list) orders.take(each)
          return orders
            .all()
            .map(({ body, id }): [Digest, Digest] => [body.image, id])
            .sort()
        }
        const other = statements
          .map(each => ({ each, by: shuffle.next().value as number }))
          .sort((a, b) => a.by - b.by)
          .map(({ each }) => each)
        expect(outcome([...other, ...statements])).toEqual(outcome(statements))
        for (const each of statements) {
          const orders = createCopyOrders()
          for (const one of statements) orders.take(one)
          expect(orders.get(each.body.image)!.clock).toBeGreaterThanOrEqual(each.clock)
        }
      },
    ),
  )
})
