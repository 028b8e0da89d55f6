import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { FleetError, sha256 } from '../../../protocol/index.ts'
import { storeContent } from '../../../rollout/images/build.ts'
import type { ImageStore, VerifiedChunk } from '../../../rollout/index.ts'
import { noise } from './support.ts'

test('fails the build if writing an early chunk fails', async () => {
  const content = noise(8 * 1024 * 1024, 1)
  let puts = 0
  const store = {
    has: () => false,
    async put(_: VerifiedChunk) {
      puts += 1
      if (puts === 2) throw new FleetError('no-space', 'the store has reached its quota')
    },
  } as unknown as ImageStore
  const slowly = async function* () {
    for (let at = 0; at < content.byteLength; at += 64 * 1024) {
      yield content.subarray(at, at + 64 * 1024)
      await turn()
    }
  }
  const stored = storeContent(store, slowly(), { keep: () => undefined } as never, {
    signal: new AbortController().signal,
  })
  await expect(stored).rejects.toMatchObject({ code: 'no-space' })
  expect(puts).toBeGreaterThanOrEqual(2)
})

test('reuses a chunk buffer only after the store has written it, and deduplicates chunks', async () => {
  const half = noise(6 * 1024 * 1024, 2)
  const stored: string[] = []
  const store = {
    has: () => false,
    async put(...chunks: VerifiedChunk[]) {
      await turn()
      stored.push(...chunks.map(({ bytes }) => sha256(bytes)))
    },
  } as unknown as ImageStore
  const twice = async function* () {
    yield* [half, half]
  }
  const { refs, newChunks } = await storeContent(store, twice(), { keep: () => undefined } as never, {
    signal: new AbortController().signal,
  })
  expect(stored).toEqual([...new Set(refs.map(({ digest }) => digest))])
  expect(newChunks).toBe(stored.length)
  expect(newChunks).toBeLessThan(0.6 * refs.length)
})
