// Reads container images from the local podman or Docker.
import { FleetError } from '../../../../protocol/errors.ts'
import { short } from '../../../output/text.ts'
import { openArchive } from './archive.ts'
import type { BlobStore } from './blobs.ts'
import {
  allowedEngines,
  type Caller,
  ENGINES,
  type Engine,
  findLocalImages,
  inspect,
  type LocalImage,
  problemOf,
  start,
  TRANSPORT,
} from './engine.ts'
import { addJson, type ContainerOrigin, describe, MEDIA_TYPE } from './image.ts'

/** Builds the `source` string for one or more images in the same engine, one per platform. */
export const localSource = (images: readonly LocalImage[]): string =>
  TRANSPORT[images[0]!.engine] + images.map(({ id }) => id).join(',')

/** Returns the `source` string for a local image. If no engine can supply the image, returns each engine's reason. */
export async function locateImage(caller: Caller, name: string): Promise<{ source: string } | { absence: string }> {
  const found = await findLocalImages(caller, name)
  if (new Set(found.map(({ id }) => id)).size > 1)
    throw new FleetError(
      'bad-input',
      `${name} is ${found.map(({ engine, id }) => `${short(id)} in ${engine}`).join(' and ')}; ` +
        `write ${found.map(({ engine }) => TRANSPORT[engine] + name).join(' or ')}`,
    )
  if (found[0] !== undefined) return { source: TRANSPORT[found[0].engine] + name }
  const reasons = allowedEngines(caller).map(
    async each => (await problemOf(caller, each)) ?? `${each} does not have the image`,
  )
  return { absence: (await Promise.all(reasons)).join('; ') }
}

/** Opens images in the local engine. `location` is a comma-separated list of image names or IDs. */
export async function openLocal(
  caller: Caller,
  transport: string,
  location: string,
  store: BlobStore,
): Promise<ContainerOrigin> {
  const engine = ENGINES.find(each => TRANSPORT[each] === transport)!
  const origins: ContainerOrigin[] = []
  for (const name of location.split(','))
    origins.push(await save(caller, await requireImage(caller, engine, name), store))
  if (origins.length === 1) return origins[0]!
  const manifests = origins.map(({ root }) => describe(MEDIA_TYPE.manifest, root))
  return {
    root: await addJson(store, { schemaVersion: 2, mediaType: MEDIA_TYPE.index, manifests }),
    has: ({ digest }) => store.get(digest) !== undefined,
    // The first image's `fetch` works for all of them, because they were all saved to the same blob store.
    fetch: origins[0]!.fetch,
  }
}

async function requireImage(caller: Caller, engine: Engine, name: string): Promise<LocalImage> {
  const image = await inspect(caller, engine, name)
  if (image !== undefined) return image
  const problem = await problemOf(caller, engine)
  if (problem !== undefined) throw new FleetError('unavailable', problem)
  throw new FleetError('not-found', `${engine} has no image ${name}; build or pull it, or see "${engine} images"`)
}

/** Exports an image by its ID, so that neither its tags nor a concurrent retagging can change the result. */
async function save(caller: Caller, { engine, id }: LocalImage, store: BlobStore): Promise<ContainerOrigin> {
  const { stdout, done } = start(caller, engine, ['save', id])
  const [archive] = await Promise.all([store.add(stdout), done])
  return openArchive(store.pathOf(archive), '/', store)
}
