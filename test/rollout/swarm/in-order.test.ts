import { expect, test } from 'vitest'
import { millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import { createSwarm, type SwarmInput } from '../../../rollout/index.ts'
import { someChunks } from '../../sim/swarm-world.ts'

const chunks = someChunks(1, 2 ** 25)
const [seed, other] = ['seed', 'other'] as [NodeId, NodeId]

/** The chunks that an in-order downloader requests from the seed. */
function requested(...news: SwarmInput[]): number[] {
  const random = seededRandom(1)
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random, inOrder: true })
  const asked: number[] = []
  const step = (now: number, ...inputs: SwarmInput[]): void => {
    for (const effect of swarm.step(millis(now), ...inputs))
      if (effect.type === 'request') asked.push(...effect.indexes)
  }
  step(0, { type: 'peer', peer: seed, has: new Uint8Array(chunks.length).fill(0xff) }, ...news)
  for (let at = 0; at < asked.length; at++) step(at, { type: 'chunk', peer: seed, index: asked[at]!, good: true })
  return asked
}

test('a sole downloader requests chunks in order', () => {
  expect(requested()).toEqual([...chunks.keys()])
})

test.each<[string, SwarmInput]>([
  ['the seed has sent a chunk to another peer', { type: 'given', peer: seed, indexes: [chunks.length - 1] }],
  ['a peer is downloading too', { type: 'peer', peer: other, has: new Uint8Array(1) }],
])('requests chunks in random order once %s', (_, news) => {
  const first = requested(news).slice(0, 100)
  expect(first).not.toEqual(first.toSorted((a, b) => a - b))
})
