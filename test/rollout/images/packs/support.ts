import { type Digest, sha256 } from '../../../../protocol/index.ts'
import { type ChunkLocations, createChunkLocations } from '../../../../rollout/images/packs/locations.ts'
import { openPacks, type Packs } from '../../../../rollout/images/packs/packs.ts'
import { type VerifiedChunk, verifyChunk } from '../../../../rollout/index.ts'
import { noise } from '../support.ts'
import type { LossyDisk } from './lossy-disk.ts'

export const PACK = 4_000
export const CHUNKS: readonly VerifiedChunk[] = Array.from({ length: 12 }, (_, at) => {
  const bytes = noise(200 + at * 97, at + 1)
  return verifyChunk(sha256(bytes), bytes)!
})
export const digestOf = (at: number): Digest => CHUNKS[at]!.digest

/** Reads CHUNKS[at] and reports whether its content is right, wrong or missing (undefined). */
export async function given(packs: Packs, at: number): Promise<'right' | 'wrong' | undefined> {
  const bytes = await packs.read(digestOf(at))
  if (bytes === undefined) return undefined
  return bytes !== 'damaged' && bytes.equals(CHUNKS[at]!.bytes) ? 'right' : 'wrong'
}

interface Opened {
  readonly disk: LossyDisk
  readonly packs: Packs
  readonly places: ChunkLocations
  readonly damaged: Digest[]
}
export async function openOn(disk: LossyDisk): Promise<Opened> {
  const places = createChunkLocations()
  const damaged: Digest[] = []
  const onDamaged = (chunk: Digest) => void damaged.push(chunk)
  return { disk, places, damaged, packs: await openPacks({ disk, places, onDamaged, packSize: PACK }) }
}
