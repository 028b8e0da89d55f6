import { afterEach, beforeEach, expect, test } from 'vitest'
import { createScrub, type Scrub } from '../../../daemon/images/scrub.ts'
import { type Digest, FleetError } from '../../../protocol/index.ts'
import { type ImageStore, openStore, type StoredImage, type VerifiedChunk } from '../../../rollout/index.ts'
import { imageOf, isWhole, memoryMetadata, noise, type Scratch, scratch } from '../../rollout/images/support.ts'
import { rotChunk } from '../../support/store.ts'
import { quiet } from '../network/support.ts'

const KIB = 1024
let box: Scratch
let store: ImageStore
let image: StoredImage
let scrub: Scrub
/** The chunks that a peer can supply. */
let peer: Map<Digest, VerifiedChunk>
let asked: number[][]
let db: ReturnType<typeof memoryMetadata>

const createdScrub = (): Promise<Scrub> =>
  createScrub({
    store,
    async repair(of, indexes) {
      asked.push([...indexes])
      for (const at of indexes) {
        const chunk = peer.get(of.index[at]!.digest)
        if (chunk === undefined) throw new FleetError('unavailable', 'no member has it')
        await store.put(chunk)
      }
    },
    db,
    log: quiet,
    start: 200,
    every: 3_600_000,
    atATime: 400 * KIB,
  })

beforeEach(async () => {
  box = await scratch()
  store = await openStore(box.dir, memoryMetadata(), { onDamaged: chunk => scrub.found(chunk) })
  const { digest } = await imageOf(store, box.dir, 'shop', noise(1500 * KIB, 1))
  image = store.image(digest)!
  peer = new Map()
  for (const { digest: chunk } of image.index) peer.set(chunk, (await store.get(chunk))!)
  asked = []
  db = memoryMetadata()
  scrub = await createdScrub()
})
afterEach(async () => {
  await scrub.stop()
  await box.close()
})

/** Corrupts the chunk at index `at` by flipping a bit directly on disk, and returns the chunk's digest. */
function rot(at: number): Digest {
  const chunk = image.index[at]!.digest
  rotChunk(box.dir, chunk)
  return chunk
}
/** Runs the scrubber until it has read every chunk of the image. */
async function pass(): Promise<void> {
  const before = scrub.stats().read
  while (scrub.stats().read < before + image.index.length) await scrub.next()
}

test('scrubs every chunk in bounded batches and finds no damage in an intact store', async () => {
  await scrub.next()
  const { read } = scrub.stats()
  expect(read).toBeGreaterThan(0)
  expect(read).toBeLessThan(image.index.length)
  await pass()
  expect(scrub.stats()).toMatchObject({ damaged: 0, repaired: 0, lacking: 0 })
  expect(asked).toEqual([])
})

test('detects a flipped bit and refetches only that chunk from a peer', async () => {
  rot(3)
  await pass()
  expect(asked).toEqual([[3]])
  expect(scrub.stats()).toMatchObject({ damaged: 1, repaired: 1, lacking: 0 })
  expect(await isWhole(store, image.digest)).toBe(true)
})

test('withholds a corrupt chunk until a peer can supply a good copy', async () => {
  const chunk = rot(5)
  const kept = peer.get(chunk)!
  peer.delete(chunk)
  await pass()
  expect(store.has(chunk)).toBe(false)
  expect(scrub.stats()).toMatchObject({ damaged: 1, repaired: 0, lacking: 1 })
  peer.set(chunk, kept)
  await scrub.next()
  expect(scrub.stats()).toMatchObject({ damaged: 1, repaired: 1, lacking: 0 })
  expect(await isWhole(store, image.digest)).toBe(true)
})

test('repairs corruption found by a normal read, unless the image was removed', async () => {
  const chunk = rot(2)
  await expect(store.get(chunk)).rejects.toMatchObject({ code: 'corrupt' })
  expect(scrub.stats()).toMatchObject({ damaged: 1, lacking: 1 })
  await scrub.next()
  expect(scrub.stats()).toMatchObject({ repaired: 1, lacking: 0 })
  await store.reclaim() // Rewrites the pack that held the corrupt chunk.
  const other = rot(4)
  await expect(store.get(other)).rejects.toMatchObject({ code: 'corrupt' })
  await store.remove({ images: [image.digest], chunks: [] })
  asked.length = 0
  await scrub.next()
  expect(asked).toEqual([])
  expect(scrub.stats()).toMatchObject({ damaged: 2, repaired: 1, lacking: 0 })
})

test('retries a pending chunk repair after a restart', async () => {
  const chunk = rot(1)
  const [kept] = [peer.get(chunk)!]
  peer.delete(chunk)
  await pass()
  expect(scrub.stats()).toMatchObject({ damaged: 1, lacking: 1 })
  await scrub.stop()
  scrub = await createdScrub()
  expect(scrub.stats().lacking).toBe(1)
  peer.set(chunk, kept)
  await scrub.next()
  expect(store.has(chunk)).toBe(true)
  await scrub.stop()
  scrub = await createdScrub()
  expect(scrub.stats().lacking).toBe(0)
})

test('counts a chunk as repaired as soon as a transfer replaces it, before the next scrub', async () => {
  const chunk = rot(2)
  await expect(store.get(chunk)).rejects.toMatchObject({ code: 'corrupt' })
  await store.put(peer.get(chunk)!)
  expect(scrub.stats()).toMatchObject({ damaged: 1, repaired: 1, lacking: 0 })
  await scrub.next()
  expect(scrub.stats()).toMatchObject({ damaged: 1, repaired: 1, lacking: 0 })
  expect(await db.list('damaged/')).toEqual([])
})
