import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import { createSuperSeeder, createSwarm } from '../../../rollout/index.ts'
import { someChunks } from '../../sim/swarm-world.ts'

test('a seed sends each chunk to only one super-seeding downloader, but serves every ordinary request', async () => {
  const asking = fc.record({ by: fc.nat(2), indexes: fc.uniqueArray(fc.nat(24)), firstCopy: fc.boolean() })
  await fc.assert(
    fc.property(fc.array(asking), askings => {
      const superSeeder = createSuperSeeder(20)
      const downloaders = [superSeeder.join(), superSeeder.join(), superSeeder.join()]
      const first = new Map<number, number>()
      for (const { by, indexes, firstCopy } of askings) {
        const { granted, given } = downloaders[by]!.ask(indexes, firstCopy)
        const real = indexes.filter(index => index < 20)
        for (const index of real) if (!first.has(index)) first.set(index, by)
        expect(granted).toEqual(real.filter(index => !firstCopy || first.get(index) === by))
        expect([...granted, ...given]).toEqual(expect.arrayContaining(real))
        for (const index of given) expect(first.get(index) ?? by).not.toBe(by)
        // `given` lists chunks withheld because another downloader already got them. It must be empty unless the
        // request set `firstCopy`, because an older daemon closes the channel on a `given` reply.
        if (!firstCopy) expect(given).toEqual([])
      }
    }),
  )
})

test('a downloader stops using super-seeding if the seed gave every chunk to an unreachable peer', () => {
  const chunks = someChunks(1, 2 ** 24)
  const superSeeder = createSuperSeeder(chunks.length)
  superSeeder.join().ask([...chunks.keys()], true)
  const taker = superSeeder.join()
  const peer = 'seed' as NodeId
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  const [first] = swarm.step(millis(0), { type: 'peer', peer, has: new Uint8Array(99).fill(0xff) })
  if (first?.type !== 'request') throw new Error('nothing was asked for')
  const { granted, given } = taker.ask(first.indexes, first.firstCopy)
  expect(granted).toEqual([])
  expect(swarm.step(millis(1), { type: 'given', peer, indexes: given })).toMatchObject([
    { type: 'cancel', indexes: first.indexes },
    { type: 'request', firstCopy: false },
    { type: 'wakeAt' },
  ])
})

test('requests overdue chunks from the seed instead of waiting for a slow peer', () => {
  const chunks = someChunks(1, 2 ** 24).map(({ digest }) => ({ digest, length: 100 }))
  const [seed, slow] = ['seed', 'slow'] as NodeId[] as [NodeId, NodeId]
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  swarm.step(
    millis(0),
    { type: 'peer', peer: seed, has: new Uint8Array(99).fill(0xff) },
    { type: 'peer', peer: slow, has: new Uint8Array() },
    { type: 'given', peer: seed, indexes: [...chunks.keys()] },
  )
  expect(swarm.asked(seed).chunks).toBeLessThan(0.7 * chunks.length)
  swarm.step(millis(3_500), { type: 'has', peer: slow, indexes: [0] })
  expect(swarm.asked(seed).chunks).toBeGreaterThanOrEqual(chunks.length - 1)
})
