import { type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import { applyImagePatch, isInvalidPatch, type PatchWindow, type StoredImage } from '../../../rollout/index.ts'
import { type BundleContext, titleOf } from './context.ts'

/**
 * Stores the chunks of a format 2 bundle and returns how many were new. Patch windows without any missing chunk are not
 * decompressed. `onDone` receives the number of chunk bytes processed so far.
 */
export async function importPatch(
  { store, images }: Pick<BundleContext, 'store' | 'images'>,
  image: StoredImage,
  since: Digest | null,
  windows: AsyncIterable<PatchWindow>,
  { signal, onDone }: { signal: AbortSignal; onDone: (bytes: number) => void },
): Promise<number> {
  const base = since === null ? undefined : store.image(since)
  const baseMissing = (): FleetError =>
    new FleetError(
      'refused',
      `cannot import the bundle: it was exported with --since ${base ? titleOf(base) : `image ${since?.slice(0, 12)}`}, which is not complete on this host; import that base image first, or export the image without --since`,
    )
  let newChunks = 0
  let done = 0

  async function* needed(): AsyncGenerator<PatchWindow> {
    for await (const window of windows) {
      signal.throwIfAborted()
      const refs = window.targets.map(at => image.index[at]!)
      if (refs.some(({ digest }) => !store.has(digest))) {
        if (since !== null && base === undefined) throw baseMissing()
        yield window
      }
      done += refs.reduce((sum, { length }) => sum + length, 0)
      onDone(done)
    }
  }
  try {
    await applyImagePatch(store, { image: image.index, base: base?.index ?? [] }, needed(), {
      signal,
      async keep(chunks, positions) {
        const fresh = positions.filter(at => !store.has(image.index[at]!.digest))
        await store.put(...chunks)
        newChunks += fresh.length
        for (const at of fresh) images.offer(image, at)
      },
    })
  } catch (thrown) {
    const error = toFleetError(thrown)
    if (error.code === 'not-found' && base !== undefined) throw baseMissing()
    if (error.code !== 'not-found' && !isInvalidPatch(error)) throw error
    throw new FleetError(
      'corrupt',
      `the bundle is damaged or was tampered with: ${error.message}; copy the file again (chunks already imported are kept)`,
    )
  }
  return newChunks
}
