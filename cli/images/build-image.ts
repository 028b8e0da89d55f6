import { resolve } from 'node:path'
import * as z from 'zod'
import {
  type Built,
  type Digest,
  decodeText,
  FleetError,
  fields,
  imageName,
  type Manifest,
  manifestSchema,
  type Provenance,
  provenanceSchema,
  storedVersion,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { readUpTo } from '../input/read-input.ts'
import { size } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { fleetKeys } from '../trust/authority.ts'
import type { ContentFields } from './build/content.ts'
import { endorserOf } from './sign.ts'

interface Options {
  readonly name: string
  readonly version: string
  readonly kind?: 'tree' | 'file'
  readonly label?: Readonly<Record<string, string>>
  readonly provenance?: string
  readonly requires?: Readonly<Record<string, string>>
  readonly barrier?: true
  readonly irreversible?: true
}

/** The fields of a manifest that the caller chooses. */
type Description = Omit<Manifest, keyof ContentFields | 'format' | 'release'>

const NAME_SYNTAX = 'expected letters, digits, dot, dash or underscore, or a lower-case path such as acme/shop'
const MAX_PROVENANCE_BYTES = 1024 * 1024
const MAX_NAMED_DIGESTS = 5

export async function imageBuild(context: Context, path: string, options: Options): Promise<void> {
  // Check the key first, to avoid building an image that cannot be signed.
  const endorse = await endorserOf(context)
  const built = await build(context, resolve(path), options.kind, await descriptionOf(context, options))
  await endorse(built.digest)
  const ambiguity = await ambiguityOf(context, built)
  const warnings = [...(built.warnings ?? []), ...ambiguity]
  printWarnings(context, warnings)
  context.show(warnings.length > 0 ? { ...built, warnings } : built, () => built.digest)
  const title = `${built.name}:${built.version}`
  context.hint(
    `${title}: ${size(built.size)} in ${built.chunks} chunks, ${built.newChunks} of them new\n` +
      `Next: fleetctl rollout start --group GROUP --layer LAYER --image ${ambiguity.length > 0 ? built.digest.slice(0, 12) : title}`,
  )
}

async function descriptionOf(context: Context, options: Options): Promise<Description> {
  const schema = manifestSchema
    .pick({ labels: true, provenance: true, requires: true, barrier: true, reversible: true })
    .extend({
      name: z.string().refine(name => imageName.safeParse(name).success, NAME_SYNTAX),
      version: fields.label,
    })
  return checked(schema, {
    name: options.name,
    version: storedVersion(options.version),
    labels: { ...options.label },
    provenance: options.provenance === undefined ? {} : await readProvenance(context, options.provenance),
    requires: await digestsOf(context, options.requires ?? {}),
    barrier: options.barrier === true,
    reversible: options.irreversible !== true,
  })
}

async function build(context: Context, path: string, kind: Options['kind'], description: Description): Promise<Built> {
  // Load the archive libraries lazily, because the other signing commands do not need them.
  const { buildOnOldDaemon, builtEarlier, isUploadUnsupported, measure, openSource, upload } = await import(
    './build/index.ts'
  )
  const content = await openSource(
    path,
    { kind, isFleetKey: fleetKeys(context), env: context.terminal.env },
    context.signal,
  )
  try {
    const measured = await measure(context, content, { uploadsEarly: true })
    const manifest: Manifest = { format: 1, ...description, ...measured.fields }
    const { warnings = [], ...built } =
      (await builtEarlier(context, path, manifest)) ??
      (await upload(context, measured, manifest).catch(error => {
        if (!isUploadUnsupported(error)) throw error
        return buildOnOldDaemon(context, path, manifest)
      }))
    const all = [...content.warnings, ...warnings]
    return all.length > 0 ? { ...built, warnings: all } : built
  } finally {
    await content.close()
  }
}

/** Returns a warning if the daemon has other images with this name and version. */
async function ambiguityOf({ client }: Context, { digest, name, version }: Built): Promise<string[]> {
  const { images } = await client.call('GET /v1/images')
  const others = images.filter(image => image.name === name && image.version === version && image.digest !== digest)
  if (others.length === 0) return []
  const named = others.slice(0, MAX_NAMED_DIGESTS).map(image => image.digest.slice(0, 12))
  return [
    `${name}:${version} is now ambiguous: it also names ${named.join(', ')}` +
      `${others.length > named.length ? ` and ${others.length - named.length} more` : ''}; ` +
      `refer to this image as ${digest.slice(0, 12)}, or build it with a different --version`,
  ]
}

/** Resolves image references to digests, because a manifest lists its required images by digest. */
async function digestsOf(
  { client }: Context,
  named: Readonly<Record<string, string>>,
): Promise<Record<string, Digest>> {
  const found = Object.entries(named).map(async ([layer, ref]) => {
    const { digest } = await client.call('GET /v1/images/:ref', { params: { ref } })
    return [layer, digest] as const
  })
  return Object.fromEntries(await Promise.all(found))
}

async function readProvenance(context: Context, file: string): Promise<Provenance> {
  const bytes = await readUpTo(file, MAX_PROVENANCE_BYTES).catch((error: Error) => {
    throw new FleetError('bad-input', `--provenance ${file}: ${error.message}`)
  })
  if (bytes === undefined) throw new FleetError('bad-input', `--provenance ${file}: the file is larger than 1 MiB`)
  const text = decodeText(bytes)
  if (text.includes('\ufffd'))
    printWarnings(context, [`--provenance ${file} is not UTF-8; U+FFFD replaces its invalid bytes`])
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    throw new FleetError('bad-input', `--provenance ${file}: ${(error as Error).message}`)
  }
  return checked(provenanceSchema, value)
}
