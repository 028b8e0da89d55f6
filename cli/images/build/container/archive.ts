import { stat } from 'node:fs/promises'
import { posix, resolve } from 'node:path'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import tar from 'tar-stream'
import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import { assertFits } from '../../../../protocol/tree/index.ts'
import type { ContentBlob } from '../content.ts'
import { compressionOfFile, decompress } from '../decompress.ts'
import type { BlobStore } from './blobs.ts'
import {
  addJson,
  type BlobDescriptor,
  type ContainerOrigin,
  describe,
  indexSchema,
  MEDIA_TYPE,
  parseAs,
} from './image.ts'

const MAX_ENTRIES = 20_000
const MAX_LINKS = 8
const SAVE_AGAIN = 'write it again with "docker save" or "podman save"'

/** The manifest.json of `docker save`. */
const savedSchema = z.array(
  z.object({ Config: z.string(), RepoTags: z.array(z.string()).nullish(), Layers: z.array(z.string()).nullable() }),
)

/** Looks up a path of the archive. */
type Files = (path: string) => ContentBlob | undefined

/** `location` is `FILE`, or `FILE:NAME` for one of several images. The content decides the format, not the prefix. */
export async function openArchive(location: string, directory: string, store: BlobStore): Promise<ContainerOrigin> {
  const { path, name } = await locate(location, directory)
  const files = await extract(path, store)
  const fetch = async ({ digest, size }: BlobDescriptor): Promise<ContentBlob> => {
    const blob = store.get(digest)
    if (blob?.size === size) return blob
    throw new FleetError('corrupt', `${digest} is missing from the archive or damaged; ${SAVE_AGAIN}`)
  }
  const listed = await layoutRoot(files, store, name)
  const root = listed === undefined ? await savedRoot(files, store, name) : await fetch(listed)
  // A damaged manifest is there under its name, and must not pass for a platform that was left out.
  return { root, fetch, has: ({ digest }) => files(`blobs/${digest.replace(':', '/')}`) !== undefined }
}

async function locate(location: string, directory: string): Promise<{ path: string; name?: string }> {
  const [file = '', ...name] = location.split(':')
  const candidates = [{ path: resolve(directory, location) }, { path: resolve(directory, file), name: name.join(':') }]
  for (const candidate of candidates) {
    const info = await stat(candidate.path).catch(() => undefined)
    if (info?.isFile()) return candidate
    if (info !== undefined) throw new FleetError('bad-input', `${candidate.path} is not a file; name a tar archive`)
  }
  throw new FleetError('bad-input', `there is no file ${resolve(directory, file)}`)
}

const normal = (path: string): string => posix.join('/', path)

/** Files are stored by digest, so no name in the archive ever becomes a path on this machine. */
async function extract(path: string, store: BlobStore): Promise<Files> {
  const compression = await compressionOfFile(path)
  const entries = new Map<string, ContentBlob | string>()
  const reader = tar.extract()
  const consume = async (): Promise<void> => {
    let count = 0
    let bytes = 0
    for await (const entry of reader) {
      if (++count > MAX_ENTRIES) throw new FleetError('bad-input', `it has too many files for an image; ${SAVE_AGAIN}`)
      const { name, type, linkname, size = 0 } = entry.header
      bytes += size
      assertFits(bytes, 'its content')
      if (type === 'file') entries.set(normal(name), await store.add(entry as AsyncIterable<Uint8Array>))
      else entry.resume()
      if (type === 'symlink') entries.set(normal(name), posix.resolve(posix.dirname(normal(name)), linkname ?? ''))
      if (type === 'link') entries.set(normal(name), normal(linkname ?? ''))
    }
  }
  const feeding = pipeline(decompress(path, compression), reader as unknown as Writable)
  await Promise.all([consume(), feeding]).catch((error: Error) => {
    if (error instanceof FleetError) throw error
    throw new FleetError('bad-input', `it is not a complete tar archive (${error.message}); ${SAVE_AGAIN}`)
  })
  return name => {
    let entry = entries.get(normal(name))
    for (let links = 0; typeof entry === 'string' && links < MAX_LINKS; links++) entry = entries.get(entry)
    return typeof entry === 'string' ? undefined : entry
  }
}

/** The only image, or the one that is called `name`. */
function pick<T>(images: readonly T[], namesOf: (image: T) => readonly string[], name: string | undefined): T {
  const isNamed = (each: string): boolean => [name, `${name}:latest`].some(end => `/${each}`.endsWith(`/${end}`))
  const found = name ? images.filter(image => namesOf(image).some(isNamed)) : images
  if (found.length === 1 || (name && found.length > 0)) return found[0]!
  const names = JSON.stringify(images.flatMap(namesOf).slice(0, 20))
  const problem = name ? `it has no image named ${name}` : `it holds ${images.length} images`
  throw new FleetError('bad-input', `${problem}; write FILE:NAME with one of ${names}`)
}

/** The image of an OCI layout, which `docker save` also writes since Docker 25. */
async function layoutRoot(
  files: Files,
  store: BlobStore,
  name: string | undefined,
): Promise<BlobDescriptor | undefined> {
  const index = files('index.json')
  if (index === undefined) return undefined
  const manifests = parseAs(indexSchema, await store.json(index, 'index.json'), 'index.json').manifests ?? []
  if (manifests.length === 0) return undefined
  const namesOf = ({ annotations }: BlobDescriptor): string[] =>
    ['io.containerd.image.name', 'org.opencontainers.image.ref.name'].flatMap(key => annotations?.[key] ?? [])
  if (name) return pick(manifests, namesOf, name)
  const distinct = [...new Map(manifests.map(entry => [entry.digest, entry])).values()]
  const isOneImage = new Set(distinct.map(entry => namesOf(entry)[0])).size === 1
  if (distinct.length > 1 && isOneImage && distinct.every(entry => entry.platform !== undefined))
    return describe(MEDIA_TYPE.index, index)
  return pick(distinct, namesOf, undefined)
}

/** Writes the manifest that the older layout of `docker save` lacks. */
async function savedRoot(files: Files, store: BlobStore, name: string | undefined): Promise<ContentBlob> {
  const list = files('manifest.json')
  if (list === undefined)
    throw new FleetError(
      'bad-input',
      `it has neither index.json nor manifest.json, so it is not an image ("docker export" writes none); ${SAVE_AGAIN}`,
    )
  const saved = parseAs(savedSchema, await store.json(list, 'manifest.json'), 'manifest.json')
  const image = pick(saved, ({ RepoTags }) => RepoTags ?? [], name)
  const file = (path: string, digest?: string): ContentBlob => {
    const blob = files(path)
    if (blob !== undefined && (digest === undefined || digest === blob.digest)) return blob
    throw new FleetError('corrupt', `${JSON.stringify(path)} is missing from the archive or damaged; ${SAVE_AGAIN}`)
  }
  const config = file(image.Config, /[0-9a-f]{64}/.exec(image.Config)?.[0])
  // `collectImage` decompresses the layers that need it, and verifies them all.
  const layers = (image.Layers ?? []).map(path => describe(MEDIA_TYPE.layer, file(path)))
  const manifest = { mediaType: MEDIA_TYPE.manifest, config: describe(MEDIA_TYPE.config, config), layers }
  return addJson(store, { schemaVersion: 2, ...manifest })
}
