import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import type { ApiClient } from '../../../../cli/connection/client.ts'
import { EarlyUpload } from '../../../../cli/images/build/early-upload.ts'
import { uploadHandlers } from '../../../../daemon/api/routes/uploads.ts'
import { CHUNK } from '../../../../protocol/index.ts'
import { chunkOf, type ImageStore, openStore, type VerifiedChunk } from '../../../../rollout/index.ts'
import { memoryMetadata, noise, type Scratch, scratch } from '../../../rollout/images/support.ts'

const CHUNKS: VerifiedChunk[] = Array.from({ length: 150 }, (_, seed) => chunkOf(noise(CHUNK.target, seed)))
const TREE_BYTES = CHUNKS.length * CHUNK.target
let disk: Scratch
let store: ImageStore

beforeEach(async () => {
  disk = await scratch()
  store = await openStore(join(disk.dir, 'store'), memoryMetadata())
  vi.useFakeTimers({ toFake: ['performance'] })
})
afterEach(async () => {
  vi.useRealTimers()
  await store.close()
  await disk.close()
})

interface Link {
  readonly quota?: number
  /** Called before each batch of chunks reaches the daemon. */
  readonly onBatch?: () => void
}

/** Uploads all chunks through the daemon's API handlers. Returns the total bytes sent and the routes called. */
async function send({ quota = 2 ** 30, onBatch }: Link = {}): Promise<{ sentBytes: number; routes: string[] }> {
  const retention = { space: async () => ({ used: 0, quota, free: 2 ** 40, minFree: 0 }) }
  const deps = { cluster: { trust: { demand: () => undefined } }, images: { store, retention } }
  const handlers = uploadHandlers(deps as never) as unknown as Record<string, (input: unknown) => unknown>
  const result = { sentBytes: 0, routes: [] as string[] }
  const call = async (route: string, input: { body: Uint8Array }): Promise<unknown> => {
    result.routes.push(route)
    if (route.endsWith('/chunks')) {
      onBatch?.()
      result.sentBytes += input.body.byteLength
    }
    return handlers[route]!(input)
  }
  const early = new EarlyUpload({ call, stream: call } as unknown as ApiClient, TREE_BYTES)
  for (const { digest, bytes } of CHUNKS) await early.add({ digest, length: bytes.byteLength }, bytes)
  await early.close()
  return result
}

test('uploads only the chunks that the daemon lacks during a build, then closes the upload session', async () => {
  await store.put(...CHUNKS.filter((_, at) => at % 3 === 0))
  const before = store.bytes()
  const { sentBytes, routes } = await send()
  expect(CHUNKS.slice(0, 75).every(({ digest }) => store.has(digest))).toBe(true)
  expect(Math.floor(sentBytes / CHUNK.target)).toBe((store.bytes() - before) / CHUNK.target)
  expect(routes.at(-1)).toBe('POST /v1/uploads/:id/cancel')
})

test('skips uploading during the build if the daemon would have to evict an image to make room', async () => {
  expect((await send({ quota: TREE_BYTES - 1 })).routes).toEqual(['POST /v1/uploads/open'])
})

test('a build continues if uploading its chunks in the background fails', async () => {
  const onBatch = (): never => {
    throw new Error('connection reset')
  }
  expect((await send({ onBatch })).routes.length).toBeLessThan(10)
})

test('stops uploading during the build if the upload would slow the build down', async () => {
  const put = store.put
  store.put = async (...chunks) => {
    await put(...chunks)
    vi.advanceTimersByTime(5_000)
  }
  expect((await send()).sentBytes).toBeLessThan(TREE_BYTES / 4)
})
