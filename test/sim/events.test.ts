import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Fault, type Options, runEvents } from './events-world.ts'
import { SWEEP, seedCount } from './seeds.ts'

const ROUGH: Options = {
  seed: 1,
  nodes: 6,
  events: 120,
  length: 20_000,
  loss: 0.3,
  duplication: 0.2,
  crashes: 6,
  cuts: 3,
  cutLength: 6_000,
}
const lost = (run: ReturnType<typeof runEvents>): number =>
  run.logs.flatMap(({ items }) => items.filter(({ type }) => type === 'lost')).length

test('delivers every event exactly once and in order despite network faults and crashes', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 30 }), seed => {
      const run = runEvents({ ...ROUGH, seed })
      expect(run.broken).toEqual([])
      expect(lost(run)).toBe(0)
    }),
    // Regression seed: the founding node forgets that it is the founder, so every node considers itself new and waits
    // 30 s for an established peer.
    { numRuns: 1 + seedCount(25), examples: [[173102728]] },
  )
}, 120_000)

test('reports events evicted during a long partition as lost, and delivers the rest once, in order', async () => {
  let gone = 0
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 30 }), seed => {
      const run = runEvents({ ...ROUGH, seed, cuts: 4, cutLength: 30_000, bounds: { count: 12, bytes: 8_192 } })
      gone += lost(run)
      // Ignore events that never arrived: once every node has evicted an author's last events, no node can detect that
      // they are missing.
      expect(run.broken.filter(sentence => !sentence.endsWith('never came'))).toEqual([])
    }),
    { numRuns: seedCount(25) },
  )
  expect(gone).toBeGreaterThan(0)
}, 120_000)

describe.runIf(SWEEP)('injected bugs', () => {
  const sentences: Record<Fault, RegExp> = {
    forgets: /delivered (twice|late)/,
    disorder: /which it comes before/,
    hasty: /two events|never came/,
    deaf: /never came/,
  }
  for (const [fault, sentence] of Object.entries(sentences) as [Fault, RegExp][])
    test(`the checker detects the injected bug "${fault}"`, () => {
      const isDetected = (seed: number): boolean =>
        runEvents({ ...ROUGH, events: 400, crashes: 30, seed, fault }).broken.some(each => sentence.test(each))
      expect([1, 2, 3, 4, 5].some(isDetected)).toBe(true)
    })
})
