import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type ChunkRef, encodeIndex } from '../../../protocol/index.ts'
import { Arrivals, type ImageStore, openStore, type StoredImage, unpackImage } from '../../../rollout/index.ts'
import { eventually } from '../../support/wait.ts'
import { imageOf, memoryMetadata, noise, type Scratch, scratch } from './support.ts'

const CONTENT = noise(5_000_000, 7)
const { signal } = new AbortController()
let disk: Scratch
let holder: ImageStore
let store: ImageStore
let image: StoredImage
let slot: string

beforeEach(async () => {
  disk = await scratch()
  holder = await openStore(join(disk.dir, 'holder'), memoryMetadata())
  store = await openStore(join(disk.dir, 'store'), memoryMetadata())
  const { digest } = await imageOf(holder, disk.dir, 'shop', CONTENT)
  image = await store.addImage(digest, (await holder.manifestBytes(digest))!, encodeIndex(holder.image(digest)!.index))
  slot = join(disk.dir, 'slot')
  mkdirSync(slot)
})
afterEach(async () => {
  await Promise.all([holder.close(), store.close()])
  await disk.close()
})

async function receive(refs: readonly ChunkRef[], arrivals?: Arrivals): Promise<void> {
  await store.put(...(await Promise.all(refs.map(async ({ digest }) => (await holder.get(digest))!))))
  arrivals?.progressed()
}

const unpack = (arrivals: Arrivals, until: AbortSignal = signal, source: ImageStore = store): Promise<void> =>
  unpackImage(source, image.digest, slot, { signal: until, arrivals })
const unpacked = (): Buffer => (existsSync(join(slot, 'image')) ? readFileSync(join(slot, 'image')) : Buffer.alloc(0))

/** Starts unpacking, delivers all chunks but the last, and waits until some data has been written. */
async function nearlyUnpacked(until: AbortSignal = signal): Promise<{ arrivals: Arrivals; done: Promise<void> }> {
  const arrivals = new Arrivals(store, image)
  const done = unpack(arrivals, until)
  await receive(image.index.slice(0, -1), arrivals)
  await eventually('the start of the image to be written', () => unpacked().byteLength > 0)
  return { arrivals, done }
}

test('starts unpacking an image before the download finishes', async () => {
  const { arrivals, done } = await nearlyUnpacked()
  expect(arrivals.missingBytes()).toBe(image.index.at(-1)!.length)
  await receive(image.index.slice(-1), arrivals)
  await done
  expect(unpacked().equals(CONTENT)).toBe(true)
})

test('fails to unpack if the download ends while a chunk is still missing', async () => {
  const { arrivals, done } = await nearlyUnpacked()
  arrivals.end()
  await expect(done).rejects.toMatchObject({ code: 'not-found' })
})

test('stops waiting for chunks when the unpack is aborted', async () => {
  const abort = new AbortController()
  const { done } = await nearlyUnpacked(abort.signal)
  abort.abort()
  await expect(done).rejects.toThrow()
})

test('refuses a chunk that was damaged on disk after it arrived', async () => {
  const arrivals = new Arrivals(store, image)
  await receive(image.index, arrivals)
  const packs = join(disk.dir, 'store/packs')
  const pack = join(packs, readdirSync(packs)[0]!)
  const bytes = readFileSync(pack)
  bytes[1_000]! ^= 1
  writeFileSync(pack, bytes)
  await expect(unpack(arrivals)).rejects.toMatchObject({ code: 'corrupt' })
})

test('verifies the digests of chunks that were stored before the download began', async () => {
  await receive(image.index.slice(0, 1))
  const arrivals = new Arrivals(store, image)
  await receive(image.index.slice(1), arrivals)
  // Corrupt the first chunk after the store has verified its checksum, so that only the digest check can notice.
  const readMany: ImageStore['readMany'] = async (chunks, into) => {
    const found = await store.readMany(chunks, into)
    if (chunks[0]!.digest === image.index[0]!.digest) found[0]![0]! ^= 1
    return found
  }
  await expect(unpack(arrivals, signal, { ...store, readMany })).rejects.toMatchObject({ code: 'corrupt' })
})
