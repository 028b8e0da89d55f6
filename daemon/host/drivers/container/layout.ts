import { createReadStream } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import tar from 'tar-stream'
import * as z from 'zod'
import {
  bestForHost,
  check,
  FleetError,
  hostPlatform,
  issueText,
  type Platform,
  platformName,
  settings,
} from '../../../../protocol/index.ts'

const MAX_DOCUMENT_BYTES = 4 * 1024 * 1024
const MAX_MANIFESTS = 1024

const descriptor = z.object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/) })
const documentSchema = z.union([
  z.object({ config: descriptor, layers: z.array(descriptor) }),
  z.object({ manifests: z.array(descriptor) }),
])
const word = z.string().regex(/^[\w.-]{0,32}$/)
const configSchema = z.object({
  os: word.default('unknown'),
  architecture: word.default('unknown'),
  variant: word.default(''),
  config: z
    .object({
      User: z.string().max(256).nullish(),
      StopSignal: z.string().max(32).nullish(),
      Healthcheck: settings.healthcheckSchema.nullish(),
      Volumes: z.record(z.string(), z.unknown()).nullish(),
      Entrypoint: z.array(z.string()).nullish(),
      Cmd: z.array(z.string()).nullish(),
      Shell: z.array(z.string()).nullish(),
      // Require a value, because podman would fill in a bare NAME from the daemon's environment.
      Env: z.array(z.string().regex(/^[^=]+=/, 'expected NAME=VALUE')).nullish(),
    })
    .nullish(),
})

/** The image for this host's platform in an OCI layout. Paths are relative to the layout's directory. */
export interface LayoutImage {
  readonly config: string
  readonly layers: readonly string[]
  /** The image's ENTRYPOINT and CMD. */
  readonly entrypoint: readonly string[]
  readonly command: readonly string[]
  /** The image's USER. Empty means root. */
  readonly user: string
  /** The image's ENV, as NAME=VALUE. */
  readonly env: readonly string[]
  /** The image's STOPSIGNAL. Empty means SIGTERM. */
  readonly stopSignal: string
  readonly healthcheck: settings.Healthcheck | undefined
  /** The image's SHELL, which runs a shell-form HEALTHCHECK. */
  readonly shell: readonly string[]
  /** The paths of the image's VOLUMEs. */
  readonly volumes: readonly string[]
}

const pathOf = ({ digest }: z.infer<typeof descriptor>): string => `blobs/${digest.replace(':', '/')}`

async function readDocument<T>(schema: z.ZodType<T>, path: string): Promise<T | undefined> {
  const info = await stat(path).catch(() => undefined)
  if (info === undefined) return undefined
  const refusal = (why: string): FleetError =>
    new FleetError('refused', `the container image is malformed (${why}); build it again`)
  if (info.size > MAX_DOCUMENT_BYTES) throw refusal('a manifest or configuration is too large')
  const raw: unknown = await readFile(path, 'utf8')
    .then(JSON.parse)
    .catch((error: Error) => Promise.reject(error instanceof SyntaxError ? refusal('it has invalid JSON') : error))
  const parsed = check(schema, raw)
  if (!parsed.success) throw refusal(issueText(parsed.issue))
  return parsed.data
}

const defaultsOf = ({ config }: z.infer<typeof configSchema>): Omit<LayoutImage, 'config' | 'layers'> => ({
  entrypoint: config?.Entrypoint ?? [],
  command: config?.Cmd ?? [],
  user: config?.User ?? '',
  env: config?.Env ?? [],
  stopSignal: config?.StopSignal ?? '',
  healthcheck: config?.Healthcheck ?? undefined,
  shell: config?.Shell?.length ? config.Shell : ['/bin/sh', '-c'],
  volumes: Object.keys(config?.Volumes ?? {}),
})

/** Reads the image for this host's platform from a slot's OCI layout. Throws `refused` if there is none. */
export async function readLayout(slot: string): Promise<LayoutImage> {
  const host = hostPlatform(process.arch, (process.config.variables as { arm_version?: string }).arm_version)
  const offers: { platform: Platform; image: LayoutImage }[] = []
  // Once an image for this host has been found, ignore malformed entries, such as non-image artifacts.
  const read = <T>(schema: z.ZodType<T>, path: string): Promise<T | undefined> =>
    readDocument(schema, join(slot, path)).catch(error =>
      bestForHost(offers, host) ? undefined : Promise.reject(error),
    )
  const paths = new Set(['index.json'])
  for (const path of paths) {
    // The manifest may be missing, because an index can list platforms that were not copied into the layout.
    const document = await read(documentSchema, path)
    if (document === undefined) continue
    if ('manifests' in document) {
      for (const entry of document.manifests) if (paths.size < MAX_MANIFESTS) paths.add(pathOf(entry))
      continue
    }
    const config = pathOf(document.config)
    const found = await read(configSchema, config)
    if (found === undefined || found.os === 'unknown') continue
    const image = { config, layers: document.layers.map(pathOf), ...defaultsOf(found) }
    offers.push({ platform: found, image })
  }
  const best = bestForHost(offers, host)
  if (best !== undefined) return best.image
  const others = new Set(offers.map(({ platform }) => platformName(platform)))
  throw new FleetError(
    'refused',
    `the container image is for ${[...others].join(', ') || 'no platform'}, but this host is ${platformName(host)}; ` +
      "deploy an image built for this host's platform",
  )
}

/**
 * Streams the image in `docker save` format, which every version of podman and Docker can load. The image is tagged
 * only as `name`, so that loading it cannot replace another image in the engine's store.
 */
export function savedArchive(slot: string, { config, layers }: LayoutImage, name: string): Readable {
  const pack = tar.pack()
  const fill = async (): Promise<void> => {
    pack.entry({ name: 'manifest.json' }, JSON.stringify([{ Config: config, RepoTags: [name], Layers: layers }]))
    for (const path of new Set([config, ...layers])) {
      const { size } = await stat(join(slot, path))
      await pipeline(createReadStream(join(slot, path)), pack.entry({ name: path, size }) as NodeJS.WritableStream)
    }
    pack.finalize()
  }
  fill().catch((error: Error) => pack.destroy(error))
  return Readable.from(pack, { objectMode: false })
}
