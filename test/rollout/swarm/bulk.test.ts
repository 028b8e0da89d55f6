import { expect, test } from 'vitest'
import { millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect } from '../../../rollout/index.ts'
import { someChunks } from '../../sim/swarm-world.ts'

const CHUNK_BYTES = 64 * 1024
const chunks = someChunks(1, 2 ** 27).map(({ digest }) => ({ digest, length: CHUNK_BYTES }))
const peer = 'seed' as NodeId

/** Downloads from one seed for ten seconds. Returns the chunk count of each request in the last five seconds. */
function requestsAt(mbit: number): number[] {
  const init = { self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1), isFast: () => true }
  const swarm = createSwarm(init)
  const queue: number[] = []
  const sizes: number[] = []
  const take = (now: number, effects: SwarmEffect[]): void => {
    for (const effect of effects) {
      if (effect.type !== 'request') continue
      queue.push(...effect.indexes)
      if (now > 5_000) sizes.push(effect.indexes.length)
    }
  }
  take(0, swarm.step(millis(0), { type: 'peer', peer, has: new Uint8Array(chunks.length).fill(0xff) }))
  const chunkMs = Math.round((CHUNK_BYTES * 8) / (mbit * 1_000))
  for (let now = chunkMs; now < 10_000; now += chunkMs)
    take(now, swarm.step(millis(now), { type: 'chunk', peer, index: queue.shift()!, good: true }))
  return sizes
}

const mean = (values: number[]): number => values.reduce((sum, value) => sum + value) / values.length

test('requests more chunks at a time on a faster link', () => {
  expect(mean(requestsAt(32))).toBeGreaterThan(5)
  expect(mean(requestsAt(8))).toBeLessThan(4)
})
