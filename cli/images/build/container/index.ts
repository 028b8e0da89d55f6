import { FleetError } from '../../../../protocol/errors.ts'
import type { Context } from '../../../context.ts'
import { createMeter } from '../../../output/progress.ts'
import type { Content } from '../content.ts'
import type { ImageTarget } from './platforms.ts'

const SOURCE =
  /^(oci-archive:|docker-archive:|docker:\/\/|docker-daemon:|containers-storage:)(.*?)(?:\?platform=([^?]*))?$/s

export const isContainerSource = (source: string): boolean => SOURCE.test(source)

/** Reads an image from an archive, a registry or the local engine. Paths are relative to `directory`. */
export async function openContainer(
  context: Context,
  source: string,
  directory: string,
  target?: ImageTarget,
): Promise<Content> {
  const [, transport, location = '', platforms] = SOURCE.exec(source) ?? []
  if (transport === undefined)
    throw new FleetError(
      'bad-input',
      `${source} is not a container image; write oci-archive:FILE, docker-archive:FILE or docker://REGISTRY/NAME:TAG`,
    )
  const { createBlobStore } = await import('./blobs.ts')
  const { collectImage } = await import('./image.ts')
  const { parsePlatforms } = await import('./platforms.ts')
  const { PlainLayers } = await import('./layers.ts')
  const { signal } = context
  const store = await createBlobStore(signal)
  const meter = createMeter(context, 'decompressing')
  const plain = new PlainLayers(store, { signal, onProgress: bytes => meter.update(bytes, null) })
  try {
    const wanted = platforms === undefined ? undefined : parsePlatforms(platforms)
    const origin =
      transport === 'docker://'
        ? await (await import('./registry.ts')).openRegistry(location, store, context)
        : transport.endsWith('-archive:')
          ? await (await import('./archive.ts')).openArchive(location, directory, store)
          : await (await import('./local.ts')).openLocal(context, transport, location, store)
    return { kind: 'oci', ...(await collectImage(origin, store, plain, wanted, target)), close: store.close }
  } catch (error) {
    await store.close()
    signal.throwIfAborted()
    const code = error instanceof FleetError ? error.code : 'internal'
    // Strip credentials from the reference, so that the error does not leak a password into a CI log.
    const shown = source.replace(/^docker:\/\/[^/]*@(?!sha256:)/, 'docker://')
    throw new FleetError(code, `cannot read ${shown}: ${(error as Error).message}`, { cause: error })
  } finally {
    meter.clear()
  }
}
