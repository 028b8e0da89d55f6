import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type ChunkRef, encodeIndex, type Millis, sha256, UPLOAD_LIMITS } from '../../../protocol/index.ts'
import { decideCollection, type ImageStore, ImageUploads, openStore } from '../../../rollout/index.ts'
import { manifestOf } from '../../support/manifest.ts'
import { memoryMetadata, noise, type Scratch, scratch } from './support.ts'

const CHUNKS = [noise(20_000, 1), noise(20_000, 2)]
const REFS: ChunkRef[] = CHUNKS.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
const signal = new AbortController().signal
const record = (position: number, bytes = CHUNKS[position]!): Buffer =>
  Buffer.concat([Buffer.from([0, 0, 0, position]), bytes])

let box: Scratch
let store: ImageStore
let uploads: ImageUploads
beforeEach(async () => {
  box = await scratch()
  store = await openStore(box.dir, memoryMetadata())
  uploads = new ImageUploads(store)
})
afterEach(async () => {
  vi.useRealTimers()
  await store.close()
  await box.close()
})

async function started(refs = REFS): Promise<string> {
  const id = uploads.open(refs.length)
  await uploads.with(id, async upload => upload.appendIndex(encodeIndex(refs)))
  return id
}
const put = (id: string, batch: Uint8Array): Promise<void> => uploads.with(id, upload => upload.put(batch))
const collectable = (): readonly string[] =>
  decideCollection({ ...store.state(), roots: new Set(), quota: 0, free: 0, minFree: 0, now: 0 as Millis }).chunks

test('requests each missing chunk once, and skips stored chunks', async () => {
  await put(await started(), record(0))
  const index = encodeIndex([...REFS, ...REFS])
  expect(await uploads.with(uploads.open(4), async upload => upload.appendIndex(index))).toEqual([1])
})

test.each([
  ['a digest mismatch', record(1, CHUNKS[0]), /does not match its digest/],
  ['a truncated chunk', record(1).subarray(0, 100), /does not match its digest/],
  ['a position outside the index', record(2, CHUNKS[0]), /not in the upload's index/],
  ['a truncated position field', Buffer.alloc(2), /not in the upload's index/],
])('rejects a batch with %s and stores none of its chunks', async (_, bad, message) => {
  await expect(put(await started(), Buffer.concat([record(0), bad]))).rejects.toThrow(message)
  expect(store.bytes()).toBe(0)
})

test('accepts a manifest only if it matches the uploaded content', async () => {
  const id = await started()
  const verify = (change = {}) => uploads.with(id, upload => upload.verify(manifestOf(REFS, change), signal))
  await put(id, record(0))
  await expect(verify()).rejects.toThrow('the upload is incomplete')
  await put(id, record(1))
  await expect(verify({ size: 40_001 })).rejects.toThrow('add up to')
  await expect(verify({ kind: 'oci', blobs: [[REFS[0]!.digest, 40_000]] })).rejects.toThrow('uploaded blob')
  expect(await verify()).toEqual(encodeIndex(REFS))
})

test('rejects an upload whose chunk index gives the wrong length for an already stored chunk', async () => {
  await put(await started(), record(0))
  const refs = [{ ...REFS[0]!, length: 30_000 }]
  const verified = uploads.with(await started(refs), upload => upload.verify(manifestOf(refs), signal))
  await expect(verified).rejects.toThrow('the upload is incomplete')
})

test("protects an upload's chunks from garbage collection until its idle timeout", async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const id = await started()
  vi.advanceTimersByTime(UPLOAD_LIMITS.idleMs - 1)
  await put(id, record(0))
  await uploads.with(id, async () => vi.advanceTimersByTime(UPLOAD_LIMITS.idleMs - 1))
  expect(collectable()).toEqual([])
  vi.advanceTimersByTime(UPLOAD_LIMITS.idleMs)
  expect(collectable()).toEqual([REFS[0]!.digest])
  await expect(put(id, record(1))).rejects.toThrow('has expired')
})

test('the number of uploads and the size of their indexes are bounded', async () => {
  expect(() => uploads.open(2 ** 30)).toThrow('the limit is')
  const ids = Array.from({ length: UPLOAD_LIMITS.open }, () => uploads.open(1))
  expect(() => uploads.open(1)).toThrow('busy')
  uploads.close(ids[0]!)
  const id = uploads.open(1)
  await expect(uploads.with(id, async upload => upload.appendIndex(encodeIndex(REFS)))).rejects.toThrow('announced')
})
