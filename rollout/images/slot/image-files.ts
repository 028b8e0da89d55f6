import type { Digest } from '../../../protocol/index.ts'
import { type Copy, run, type TopFile } from './extract.job.ts'
import { chunkCalls, type ImageSource, layoutOf } from './source.ts'

/** The files of stored images, read straight from their verified chunks. Throws `not-found` if a chunk is missing. */
export interface ImageFiles {
  list(image: Digest, signal: AbortSignal): Promise<readonly TopFile[]>
  /** Whether each target starts with the content of its entry. */
  compare(image: Digest, copies: readonly Copy[], signal: AbortSignal): Promise<boolean>
  /** Writes and syncs the targets, then verifies them against the image. `onProgress` gets the fraction written. */
  write(
    image: Digest,
    copies: readonly Copy[],
    signal: AbortSignal,
    onProgress?: (fraction: number) => void,
  ): Promise<boolean>
}

export function imageFilesOf(store: ImageSource): ImageFiles {
  const copy =
    (type: 'compare' | 'write'): ImageFiles['write'] =>
    async (digest, copies, signal, onProgress) => {
      const calls = { ...chunkCalls(store), ...(onProgress && { onProgress }) }
      return (await run({ type, image: await layoutOf(store, digest), copies }, calls, signal)) as boolean
    }
  return {
    list: async (digest, signal) =>
      (await run({ type: 'list', image: await layoutOf(store, digest) }, chunkCalls(store), signal)) as TopFile[],
    compare: copy('compare'),
    write: copy('write'),
  }
}
