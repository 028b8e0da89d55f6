// Reads images out of the local engine.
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

/** The source for several images of one engine, each for another platform, or for a single one. */
export const localSource = (images: readonly LocalImage[]): string =>
  TRANSPORT[images[0]!.engine] + images.map(({ id }) => id).join(',')

/** The source for an image in whichever engine has it. Otherwise, what each engine has to say. */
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
    async each => (await problemOf(caller, each)) ?? `${each} does not have it`,
  )
  return { absence: (await Promise.all(reasons)).join('; ') }
}

/** `location` is a name or an ID, or a list of them with commas. */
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
    // Each of them reads from the one store.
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

/** Saves by ID, so that neither the image's names nor a build that moves them meanwhile can change the result. */
async function save(caller: Caller, { engine, id }: LocalImage, store: BlobStore): Promise<ContainerOrigin> {
  const { stdout, done } = start(caller, engine, ['save', id])
  const [archive] = await Promise.all([store.add(stdout), done])
  return openArchive(store.pathOf(archive), '/', store)
}
