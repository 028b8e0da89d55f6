import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import type { ContentBlob } from '../content.ts'
import { extract, type Files, SAVE_AGAIN } from './archive-files.ts'
import type { BlobStore } from './blobs.ts'
import {
  addJson,
  type BlobDescriptor,
  type ContainerOrigin,
  describe,
  indexSchema,
  isImageEntry,
  MEDIA_TYPE,
  manifestSchema,
  parseAs,
} from './image.ts'

/** The manifest.json of `docker save`. */
const savedSchema = z.array(
  z.object({ Config: z.string(), RepoTags: z.array(z.string()).nullish(), Layers: z.array(z.string()).nullish() }),
)
type Saved = z.infer<typeof savedSchema>[number]

/**
 * Opens an image archive. `location` is `FILE`, or `FILE:NAME` to select one of several images. The format is detected
 * from the content, regardless of the `oci-archive:` or `docker-archive:` prefix.
 */
export async function openArchive(location: string, directory: string, store: BlobStore): Promise<ContainerOrigin> {
  const { path, name } = await locate(location, directory)
  const archive = new ImageArchive(await extract(path, store), store)
  return {
    ...(await archive.rootOf(name || undefined)),
    has: entry => archive.has(entry),
    isComplete: entry => archive.isComplete(entry),
    fetch: async entry => archive.blobOf(entry),
  }
}

async function locate(location: string, directory: string): Promise<{ path: string; name?: string }> {
  const [file = '', ...name] = location.split(':')
  const candidates = [{ path: resolve(directory, location) }, { path: resolve(directory, file), name: name.join(':') }]
  for (const candidate of candidates) {
    const info = await stat(candidate.path).catch(() => undefined)
    if (info?.isFile()) return candidate
    if (info !== undefined) throw new FleetError('bad-input', `${candidate.path} is not a file; pass a tar archive`)
  }
  throw new FleetError('bad-input', `there is no file ${resolve(directory, file)}`)
}

/**
 * Normalizes an image name to Docker's short form. For example, podman's `docker.io/library/nginx:1` and
 * `localhost/nginx:1` both become `nginx:1`.
 */
const shortName = (name: string): string =>
  name.replace(/^(docker\.io\/(library\/)?|library\/|localhost\/)/, '').replace(/:latest$/, '')

/** Selects images by exact name, or else by name suffix. As in podman, `@N` selects the image at index N. */
function named<T>(images: readonly T[], namesOf: (image: T) => readonly string[], name: string): T[] {
  if (/^@\d+$/.test(name)) return images.filter((_, at) => at === Number(name.slice(1)))
  const tests = [
    (each: string) => each === name,
    (each: string) => shortName(each) === shortName(name),
    (each: string) => shortName(each).endsWith(`/${name.replace(/:latest$/, '')}`),
  ]
  return tests.map(test => images.filter(image => namesOf(image).some(test))).find(found => found.length > 0) ?? []
}

function noChoice(count: number, names: readonly string[], name: string | undefined): FleetError {
  const problem = name === undefined ? `the archive holds ${count} images` : `the archive has no image named ${name}`
  const choices =
    names.length === 0 ? '' : `FILE:NAME, where NAME is one of ${JSON.stringify([...new Set(names)].slice(0, 20))}, or `
  return new FleetError('bad-input', `${problem}; to choose an image, write ${choices}FILE:@0 for the first`)
}

const namesOfEntry = ({ annotations }: BlobDescriptor): string[] =>
  ['io.containerd.image.name', 'org.opencontainers.image.ref.name'].flatMap(key => annotations?.[key] ?? [])
const namesOfSaved = ({ RepoTags }: Saved): string[] => RepoTags ?? []
const distinct = <T>(items: readonly T[], keyOf: (item: T) => string): T[] => [
  ...new Map(items.map(item => [keyOf(item), item])).values(),
]

/** Reads an OCI layout, the legacy `docker save` format, or the combination of both that Docker 25 and later write. */
class ImageArchive {
  constructor(
    private readonly files: Files,
    private readonly store: BlobStore,
  ) {}

  /**
   * Whether the archive has a blob. Checks only the file name, so that a corrupt blob is not mistaken for one that was
   * left out of the archive.
   */
  has({ digest }: BlobDescriptor): boolean {
    return this.files(`blobs/${digest.replace(':', '/')}`) !== undefined
  }

  /** Whether a manifest's blobs are all present. Docker's containerd store may save a manifest without its layers. */
  async isComplete(entry: BlobDescriptor): Promise<boolean> {
    const manifest = await this.manifestOf(entry)
    return manifest === undefined || [manifest.config, ...manifest.layers].every(each => this.has(each))
  }

  blobOf({ digest, size }: BlobDescriptor): ContentBlob {
    const blob = this.store.get(digest)
    if (blob?.size === size) return blob
    throw new FleetError('corrupt', `blob ${digest} is missing from the archive or damaged; ${SAVE_AGAIN}`)
  }

  async rootOf(name: string | undefined): Promise<Pick<ContainerOrigin, 'root' | 'firstNamed'>> {
    const listed = ((await this.read('index.json', indexSchema))?.manifests ?? []).filter(isImageEntry)
    const entries = distinct(name === undefined ? listed : named(listed, namesOfEntry, name), ({ digest }) => digest)
    const [first] = entries
    if (first === undefined) return { root: await this.savedRoot(name, listed.flatMap(namesOfEntry)) }
    if (entries.length === 1) return { root: await this.repaired(first) }
    const isOneImage = new Set(entries.map(entry => namesOfEntry(entry)[0])).size === 1
    if (isOneImage && entries.every(entry => entry.platform !== undefined)) {
      const root = await addJson(this.store, { schemaVersion: 2, manifests: entries })
      return { root, firstNamed: name === undefined ? undefined : first.digest }
    }
    if (name !== undefined) return { root: await this.repaired(first) }
    throw noChoice(entries.length, listed.flatMap(namesOfEntry), name)
  }

  private async read<T>(path: string, schema: z.ZodType<T>): Promise<T | undefined> {
    const blob = this.files(path)
    return blob && parseAs(schema, await this.store.json(blob, path), path)
  }

  /**
   * Parses a manifest. Returns undefined for an index or an unreadable blob. An unreadable blob causes an error only if
   * a later step needs it.
   */
  private async manifestOf({ digest }: BlobDescriptor): Promise<z.infer<typeof manifestSchema> | undefined> {
    const blob = this.store.get(digest)
    return manifestSchema.safeParse(blob && (await this.store.json(blob, 'the manifest').catch(() => undefined))).data
  }

  /**
   * Returns an entry's OCI manifest. Docker 25.0 wrote OCI manifests that list the wrong layers. Such a manifest is
   * rebuilt from the archive's manifest.json, which is correct and is what `docker load` reads.
   */
  private async repaired(entry: BlobDescriptor): Promise<ContentBlob> {
    const manifest = await this.manifestOf(entry)
    const all = await this.read('manifest.json', savedSchema).catch(() => undefined)
    const saved =
      manifest && all?.find(({ Config }) => `sha256:${this.files(Config)?.digest}` === manifest.config.digest)
    if (manifest === undefined || saved === undefined) return this.blobOf(entry)
    const actual = (saved.Layers ?? []).map(path => `sha256:${this.files(path)?.digest}`)
    const stated = manifest.layers.map(({ digest }) => digest)
    const isWrong =
      stated.length < actual.length ||
      manifest.layers.some(({ digest, size }) => this.store.get(digest)?.size !== size) ||
      stated.some((digest, at) => digest !== actual[at] && actual.includes(digest))
    return isWrong ? this.manifestFor(saved) : this.blobOf(entry)
  }

  private async savedRoot(name: string | undefined, otherNames: readonly string[]): Promise<ContentBlob> {
    const saved = await this.read('manifest.json', savedSchema)
    if (saved === undefined && this.files('index.json') === undefined)
      throw new FleetError(
        'bad-input',
        `the archive has neither index.json nor manifest.json, so it is not an image ("docker export" does not write images); ` +
          SAVE_AGAIN,
      )
    const all = saved ?? []
    const found =
      name === undefined ? distinct(all, ({ Config }) => Config) : named(all, namesOfSaved, name).slice(0, 1)
    if (found.length === 1) return this.manifestFor(found[0]!)
    if (name === undefined && found.length === 0)
      throw new FleetError('bad-input', `the archive does not contain an image; ${SAVE_AGAIN}`)
    throw noChoice(found.length, [...otherNames, ...all.flatMap(namesOfSaved)], name)
  }

  /** Writes the OCI manifest for an entry of manifest.json. */
  private manifestFor({ Config, Layers }: Saved): Promise<ContentBlob> {
    const file = (path: string, digest?: string): ContentBlob => {
      const blob = this.files(path)
      if (blob !== undefined && (digest === undefined || digest === blob.digest)) return blob
      throw new FleetError('corrupt', `${JSON.stringify(path)} is missing from the archive or damaged; ${SAVE_AGAIN}`)
    }
    const config = describe(MEDIA_TYPE.config, file(Config, /[0-9a-f]{64}/.exec(Config)?.[0]))
    // `collectImage` decompresses the layers that need it, and verifies them all.
    const layers = (Layers ?? []).map(path => describe(MEDIA_TYPE.layer, file(path)))
    return addJson(this.store, { schemaVersion: 2, mediaType: MEDIA_TYPE.manifest, config, layers })
  }
}
