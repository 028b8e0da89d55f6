import { statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { afterEach, expect, test } from 'vitest'
import { createRetention, type Retention } from '../../../daemon/images/retention.ts'
import { type Digest, millis, sha256 } from '../../../protocol/index.ts'
import type { Collection, ImageStore } from '../../../rollout/index.ts'
import { quiet } from '../network/support.ts'

const directory = tmpdir()
const { bsize, bavail } = statfsSync(directory)
const free = bsize * bavail
const spare = sha256(Buffer.from('spare'))

let retention: Retention | undefined
afterEach(() => retention?.stop())

/**
 * Sets up retention for a fake store with one unused image. Free space is measured on the real disk, and `minFree` is
 * the number of bytes to keep free.
 */
function retained(minFree: number): { readonly gone: Digest[]; readonly retention: Retention } {
  const gone: Digest[] = []
  const chunks = new Map([[spare, { length: 1_000 }]])
  const store = {
    images: () => [],
    bytes: () => 1_000,
    waste: () => 0,
    guard: () => undefined,
    state: () => ({
      images: [{ digest: spare, index: [{ digest: spare, length: 1_000 }], usedAt: millis(0) }],
      chunks,
      held: new Set(),
    }),
    remove: async ({ images }: Pick<Collection, 'images' | 'chunks'>) => void gone.push(...images),
  } as Partial<ImageStore> as ImageStore
  retention = createRetention({
    store,
    directory,
    log: quiet,
    now: () => millis(Date.now()),
    pins: { all: () => [], has: () => false, set: async () => undefined },
    limits: () => ({ quota: { bytes: Number.MAX_SAFE_INTEGER }, minFree: { bytes: minFree } }),
    needed: () => [],
    onRemoved: () => undefined,
  })
  return { gone, retention }
}

test('evicts unused images to make room for unpacking, and fails with no-space if that is not enough', async () => {
  const roomy = retained(0)
  await roomy.retention.makeRoomBeside(1_000)
  expect(roomy.gone).toEqual([])
  await roomy.retention.stop()
  const tight = retained(free)
  await expect(tight.retention.makeRoomBeside(2 ** 40)).rejects.toMatchObject({ code: 'no-space' })
  // The unused image was evicted before the call failed.
  expect(tight.gone).toEqual([spare])
})
