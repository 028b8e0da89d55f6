import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { estimateTransfer } from '../../../daemon/images/estimate.ts'
import { bytesNotIn } from '../../../daemon/images/patches/policy.ts'
import { FleetError } from '../../../protocol/index.ts'
import { type ImageStore, openStore } from '../../../rollout/index.ts'
import { edited, text } from '../../rollout/images/patches/support.ts'
import { imageOf, memoryMetadata, noise, type Scratch, scratch } from '../../rollout/images/support.ts'

const KIB = 1024
const V1 = text(400 * KIB, 1)

let box: Scratch
let store: ImageStore
beforeEach(async () => {
  box = await scratch()
  store = await openStore(join(box.dir, 'store'), memoryMetadata())
})
afterEach(async () => {
  await store.close()
  await box.close()
})

async function upgradeOf(before: Uint8Array, after: Uint8Array, newName = 'shop') {
  const base = store.image((await imageOf(store, box.dir, 'shop', before)).digest)!
  const image = store.image((await imageOf(store, box.dir, newName, after)).digest)!
  return { store, base, image, signal: new AbortController().signal }
}

test('estimates zero bytes for identical content', async () => {
  expect(await estimateTransfer(await upgradeOf(V1, V1))).toEqual({ bytes: 0, fastLink: { minBytes: 0, maxBytes: 0 } })
})

test('estimates a small change as a patch on a constrained link, but as whole chunks on a fast link', async () => {
  const small = V1.subarray(0, 100 * KIB)
  const { bytes, fastLink } = (await estimateTransfer(await upgradeOf(small, edited(small))))!
  expect(bytes).toBeLessThan(2 * KIB)
  expect(fastLink.minBytes).toBeGreaterThan(40 * KIB)
})

test('estimates a full download if the old and new images have different names', async () => {
  const large = text(1200 * KIB, 2)
  const { bytes, fastLink } = (await estimateTransfer(await upgradeOf(large, edited(large), 'other')))!
  expect(bytes / large.length).toBeCloseTo(0.5, 1)
  expect(fastLink).toEqual({ minBytes: bytes, maxBytes: large.length })
})

test('estimates the size of a large, unpatchable change from a sample of its chunks', async () => {
  const upgrade = await upgradeOf(noise(20 * KIB, 1), noise(32 * KIB * KIB, 2))
  const read = store.read
  let reads = 0
  store.read = digest => {
    reads += 1
    return read(digest)
  }
  expect((await estimateTransfer(upgrade))?.bytes).toBe(bytesNotIn(upgrade.image.index, []))
  expect(upgrade.image.index.length).toBeGreaterThan(300)
  expect(reads).toBeLessThan(270)
})

test.each<[string, Partial<ImageStore>]>([
  ['missing', { has: () => false }],
  ['collected meanwhile', { read: async () => undefined }],
  ['damaged', { read: () => Promise.reject(new FleetError('corrupt', 'damaged')) }],
])('there is no estimate if a chunk is %s', async (_, fault) => {
  const upgrade = await upgradeOf(V1, edited(V1))
  expect(await estimateTransfer({ ...upgrade, store: { ...store, ...fault } })).toBeNull()
})

test('a transfer estimate fails if its abort signal has already fired', async () => {
  const upgrade = await upgradeOf(V1, edited(V1))
  await expect(estimateTransfer({ ...upgrade, signal: AbortSignal.abort() })).rejects.toThrow(/abort/)
})
