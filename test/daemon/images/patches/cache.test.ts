import { afterEach, expect, test, vi } from 'vitest'
import { createPatchCache, MAX_PATCH_BYTES } from '../../../../daemon/images/patches/cache.ts'
import { sha256 } from '../../../../protocol/index.ts'

const IMAGE = sha256(new Uint8Array())
const signal = new AbortController().signal
const windowOf = (bytes: number) => ({ targets: [0, 1], encoded: new Uint8Array(bytes) })
afterEach(() => void vi.useRealTimers())

test('a read of a patch blocks until its next part is appended or the patch is finished', async () => {
  const patch = createPatchCache().begin('a', IMAGE)
  const reads = Promise.all([patch.window(0, signal), patch.window(1, signal)])
  patch.append(windowOf(1))
  patch.finish()
  expect(await reads).toEqual([windowOf(1), 'end'])
})

test('limits the size of a patch and evicts the least recently read patch', () => {
  const cache = createPatchCache()
  for (const id of ['a', 'b']) cache.begin(id, IMAGE).append(windowOf(MAX_PATCH_BYTES / 2))
  expect(cache.get('a')!.append(windowOf(MAX_PATCH_BYTES / 2 + 1))).toBe(false)
  cache.begin('c', IMAGE).append(windowOf(MAX_PATCH_BYTES))
  expect(['a', 'b', 'c'].filter(id => cache.get(id) !== undefined)).toEqual(['a', 'c'])
})

test('evicts a cached patch that has gone unread for ten minutes', () => {
  vi.useFakeTimers()
  const cache = createPatchCache()
  const patch = cache.begin('a', IMAGE)
  vi.advanceTimersByTime(10 * 60_000)
  expect([patch.dropped.aborted, cache.get('a')]).toEqual([true, undefined])
})
