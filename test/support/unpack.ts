import { type ChunkRef, chunks, type Digest, sha256 } from '../../protocol/index.ts'
import type { ImageSource } from '../../rollout/images/slot/source.ts'
import { type Donor, unpackImage } from '../../rollout/index.ts'

/** Unpacks a tar stream with the same code that a host uses to unpack an image. */
export async function unpackTree(
  content: AsyncIterable<Uint8Array>,
  directory: string,
  signal: AbortSignal,
  donor?: Donor,
): Promise<void> {
  const stored = new Map<Digest, Uint8Array>()
  const index: ChunkRef[] = []
  for await (const chunk of chunks(content)) {
    const digest = sha256(chunk)
    stored.set(digest, Buffer.from(chunk))
    index.push({ digest, length: chunk.byteLength })
  }
  const size = index.reduce((sum, { length }) => sum + length, 0)
  const store = {
    image: () => ({ index, manifest: { kind: 'tree', size } }),
    readMany: async () => [],
    read: async (digest: Digest) => stored.get(digest),
  }
  await unpackImage(store as unknown as ImageSource, sha256(Buffer.from('image')), directory, { signal, donor })
}
