import { randomBytes } from 'node:crypto'
import { applyPatch, namesOf, piecesOf, SALT_BYTES } from '../../../protocol/index.ts'
import {
  type ChunkReader,
  createDeltaBases,
  type DeltaBases,
  type ImageCatalog,
  type StoredImage,
} from '../../../rollout/index.ts'
import { decompress } from './compression.ts'
import type { SwarmMessage } from './wire.ts'

/**
 * A download stops asking for chunks as patches once its delta hints have cost this many bytes more than the patches
 * saved.
 */
const TRIAL_BYTES = 64 * 1024

/**
 * Delta hints for one download. A hint (`like` on the wire) lists hashes of local data that resembles a missing chunk,
 * so that the sender can reply with a patch.
 */
export interface DeltaHints {
  /** Whether the store holds another image against which this image's chunks could be sent as patches. */
  isWorthTrying(): boolean
  /**
   * Returns a hint to send before requesting a chunk: hashes of similar local data that the sender can patch against.
   * Returns undefined if there is no such data, or if hints are costing more bytes than they save.
   */
  like(index: number): Promise<Extract<SwarmMessage, { type: 'like' }> | undefined>
  /** Applies a patch. Undefined if the result has the wrong length. The caller must verify the digest. */
  patched(message: Extract<SwarmMessage, { type: 'patch' }>): Promise<Uint8Array | undefined>
  /** Records the bytes saved by a patch that verified. */
  paid(bytes: number): void
}

export function createDeltaHints(
  image: StoredImage,
  store: Pick<ChunkReader & ImageCatalog, 'read' | 'images'>,
): DeltaHints {
  let resemblance: DeltaBases | undefined
  let spent = 0
  let saved = 0

  const basePieces = async (index: number): Promise<Uint8Array[]> => {
    resemblance ??= createDeltaBases(
      image.index,
      store.images().flatMap(other => (other.digest === image.digest ? [] : [other.index])),
    )
    const pieces: Uint8Array[] = []
    for (const { digest } of resemblance(index)) {
      // Skip a similar local chunk that cannot be read. The sender then just has less data to build its patch against.
      const bytes = await store.read(digest).catch(() => undefined)
      if (bytes !== undefined) pieces.push(...piecesOf(bytes))
    }
    return pieces
  }

  return {
    isWorthTrying: () => store.images().some(other => other.digest !== image.digest),
    async like(index) {
      if (spent > TRIAL_BYTES + saved) return undefined
      const pieces = await basePieces(index)
      if (pieces.length === 0) return undefined
      const salt = randomBytes(SALT_BYTES)
      const names = namesOf(salt, pieces)
      spent += names.byteLength
      return { type: 'like', index, salt, names }
    },
    async patched({ index, length, bytes }) {
      const ref = image.index[index]
      if (ref === undefined || Math.max(length, bytes.byteLength) > ref.length) return undefined
      const patch = length === 0 ? bytes : await decompress(bytes, length)
      if (patch === undefined) return undefined
      try {
        return applyPatch(patch, await basePieces(index), ref.length)
      } catch {
        return undefined
      }
    },
    paid(bytes) {
      saved += Math.max(0, bytes)
    },
  }
}
