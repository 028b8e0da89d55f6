import {
  type Digest,
  fields,
  type Manifest,
  type Milestone,
  type NodeId,
  type RolloutDraft,
} from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'
import type { FlagsOf } from './milestones.ts'

/** How long to wait for peers to send a manifest. */
const MANIFEST_TIMEOUT_MS = 3_000
/**
 * How long to wait for the manifest of an image that a member advertises. Long enough to skip an unresponsive member,
 * but within fleetctl's 10 s timeout.
 */
const OFFERED_TIMEOUT_MS = 8_000

/** Describes a layer's past images. `reversible` is null if neither the milestones nor a manifest can tell. */
export const lineageOf = (
  past: readonly { readonly image: Digest; readonly version: string }[],
  milestones: readonly Milestone[],
  flagsOf: FlagsOf,
): RolloutDraft['lineage'] =>
  past.map(({ image, version }) => {
    const milestone = milestones.find(each => each.image === image)
    const reversible = milestone === undefined ? (flagsOf(image)?.reversible ?? null) : !milestone.irreversible
    return { image, version, barrier: milestone?.barrier === true, reversible }
  })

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
    await findManifest(images, digest, signal, images.isOffered(digest) ? OFFERED_TIMEOUT_MS : MANIFEST_TIMEOUT_MS)
  return images.resolve(reference)
}

/** Looks up an image's manifest, here or at a peer. Returns undefined if it cannot be found in time. */
export async function findManifest(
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
export const lackingOf = (
  roster: readonly { node: NodeId; name: string; layers: Readonly<Record<string, Digest | null>> }[],
  requires: Manifest['requires'],
): RolloutDraft['lacking'] =>
  roster.flatMap(({ node, name, layers }) =>
    Object.entries(requires).flatMap(([layer, image]) => {
      const runs = layers[layer] ?? null
      return runs === image ? [] : [{ node, name, layer, requires: image, runs }]
    }),
  )
