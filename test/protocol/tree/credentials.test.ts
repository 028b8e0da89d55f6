import { expect, test } from 'vitest'
import { type FileEntry, Warnings, withoutKeys } from '../../../protocol/tree/index.ts'

/** Runs the private key scan over fake files of the given sizes. Returns the files and a counter of file reads. */
async function searched(sizes: number[]) {
  const reads = { count: 0 }
  const read = (into: Uint8Array, position: number) => {
    reads.count += 1
    // The buffer is not initialized, and may hold a key of an earlier test.
    into.fill(0)
    for (let at = 0; at < Math.min(into.byteLength, 100); at++) into[at] = 1 + position + at
  }
  const files = sizes.map((size, at) => ({
    type: 'file' as const,
    path: `${at}`,
    mode: 0o644,
    size,
    mtimeSeconds: 0,
    read,
  }))
  return { reads, files: (await withoutKeys(files, {}, new Warnings(), new AbortController().signal)) as FileEntry[] }
}

test('caches a file while scanning it for private keys, so that it is read only once', async () => {
  const { files, reads } = await searched([100])
  const into = new Uint8Array(3)
  files[0]!.read(into, 10)
  expect({ into: [...into], reads: reads.count }).toEqual({ into: [11, 12, 13], reads: 1 })
})

test('caches at most 64 MiB of the files that were scanned for private keys', async () => {
  const { files, reads } = await searched(Array(8_200).fill(8_192))
  reads.count = 0
  for (const file of files) file.read(new Uint8Array(1), 0)
  expect(reads.count).toBe(8)
})
