import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { PassThrough } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { createBlobStore } from '../../../../cli/images/build/container/blobs.ts'

async function openStore() {
  const store = await createBlobStore(new AbortController().signal)
  return { store, directory: dirname(store.pathOf(await store.add([Buffer.from('first')]))) }
}

describe('closing the temporary store of blobs', () => {
  test('cancels a write that is still waiting for its source', async () => {
    const { store, directory } = await openStore()
    const source = new PassThrough()
    const cancelled = expect(store.add(source)).rejects.toThrow('aborted')
    await store.close()
    source.end('late')
    await cancelled
    expect(existsSync(directory)).toBe(false)
  })

  test('removes the directory while writes are starting and ending', async () => {
    const { store, directory } = await openStore()
    const write = async (writer: number) => {
      for (let count = 0; ; count++) await store.add([Buffer.from(`${writer} ${count}`)])
    }
    const writers = Promise.allSettled(Array.from({ length: 8 }, (_, writer) => write(writer)))
    await store.close()
    expect(existsSync(directory)).toBe(false)
    expect(await writers).toEqual(
      Array(8).fill({ status: 'rejected', reason: expect.objectContaining({ name: 'AbortError' }) }),
    )
  })
})
