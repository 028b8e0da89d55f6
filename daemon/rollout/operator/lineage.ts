import { type Digest, fields, type Manifest, type RolloutDraft } from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'
import type { Draft } from './draft.ts'

/** How long to wait for peers to send a manifest. */
const MANIFEST_TIMEOUT_MS = 3_000
/**
 * How long to wait for the manifest of an image that a member advertises. Long enough to skip an unresponsive member,
 * but within fleetctl's 10 s timeout.
 */
const OFFERED_TIMEOUT_MS = 8_000

/**
 * Reads two flags from the manifest of each of a layer's past images: `barrier` (hosts may not skip this version) and
 * `reversible`. If a manifest is unavailable, they default to false and null.
 */
export const lineageOf = (
  images: Pick<Images, 'get' | 'learn'>,
  past: Draft['past'],
  signal: AbortSignal,
): Promise<RolloutDraft['lineage']> =>
  Promise.all(
    past.map(async ({ image, version }) => {
      const manifest = await manifestOf(images, image, signal)
      return { image, version, barrier: manifest?.barrier ?? false, reversible: manifest?.reversible ?? null }
    }),
  )

/**
 * Finds an image on this host. If `reference` is a full digest, peers are searched too. Throws `not-found` or
 * `conflict`.
 */
export async function findImage(
  images: Pick<Images, 'get' | 'learn' | 'resolve' | 'isOffered'>,
  reference: string,
  signal: AbortSignal,
): Promise<StoredImage> {
  const digest = fields.digest.safeParse(reference).data
  if (digest !== undefined)
    await manifestOf(images, digest, signal, images.isOffered(digest) ? OFFERED_TIMEOUT_MS : MANIFEST_TIMEOUT_MS)
  return images.resolve(reference)
}

async function manifestOf(
  images: Pick<Images, 'get' | 'learn'>,
  image: Digest,
  signal: AbortSignal,
  timeoutMs: number = MANIFEST_TIMEOUT_MS,
): Promise<Manifest | undefined> {
  const known = images.get(image)
  if (known !== undefined) return known.manifest
  try {
    return (await images.learn(image, timeLimit(timeoutMs, signal))).manifest
  } catch {
    return undefined
  }
}

/** The hosts whose other layers do not run the images that the new image requires. */
export const lackingOf = (roster: Draft['roster'], requires: Manifest['requires']): RolloutDraft['lacking'] =>
  roster.flatMap(({ node, name, layers }) =>
    Object.entries(requires).flatMap(([layer, image]) => {
      const runs = layers[layer] ?? null
      return runs === image ? [] : [{ node, name, layer, requires: image, runs }]
    }),
  )
