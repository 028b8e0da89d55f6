import pLimit from 'p-limit'
import { type ChunkRef, type Digest, FleetError } from '../../../protocol/index.ts'
import {
  type BundledKind,
  type BundleFormat,
  bundleOf,
  makePatch,
  type PatchWindow,
  type StoredImage,
  windowFrame,
} from '../../../rollout/index.ts'
import { type BundleContext, titleOf } from './context.ts'

/** The maximum number of statements of each kind in a bundle. The newest are kept. */
const MAX_STATEMENTS = { policies: 512, pushes: 64, plans: 16 }

/** Limits concurrent compressions, since each takes a thread and about 50 MB. Further exports wait. */
const compressors = pLimit(2)

export interface ExportOptions {
  readonly since: StoredImage | undefined
  readonly withPlan: boolean
  readonly format: BundleFormat
}

type Write = (bytes: Uint8Array) => Promise<void>

/** A bundle that is ready to be written. */
export interface BundleExport {
  readonly image: StoredImage
  /** The bundle's size in bytes. Undefined for a format 2 bundle, because that format is compressed on the fly. */
  readonly size: number | undefined
  /** Streams the bundle. Throws `corrupt` or `not-found` if a chunk cannot be read. */
  send(write: Write, signal: AbortSignal): Promise<void>
}

/**
 * Prepares a bundle that contains the image's signature, the policies needed to verify the signature, the image's
 * newest plans (if `withPlan`), and the chunks that are not in the base image `since`. The output is deterministic.
 * Throws `refused` if the image is incomplete or unsigned.
 */
export async function exportBundle(
  context: BundleContext,
  image: StoredImage,
  { since, withPlan, format }: ExportOptions,
): Promise<BundleExport> {
  const { store, trust, images, pushes } = context
  const title = titleOf(image)
  const missing = image.index.length - images.heldChunks(image)
  if (missing > 0)
    throw new FleetError(
      'refused',
      `cannot export ${title}: ${missing} chunks are not on this host; get them first: fleetctl image fetch ${title}`,
    )
  const pushesOfImage = pushes.naming(image.digest)
  if (image.endorsement === undefined && pushesOfImage.length === 0)
    throw new FleetError('refused', `cannot export ${title}: no publisher has signed it, so no node would import it`)
  const plans = withPlan ? context.plansFor(image.digest) : []
  if (withPlan && plans.length === 0)
    throw new FleetError(
      'refused',
      `this node has no rollout plan for ${title}; sign one with "fleetctl rollout start --image ${title} ...", or export the image without --with-plan`,
    )
  const { fleet, chain } = trust.demand()
  const statement = (kind: BundledKind) => (each: { readonly bytes: Uint8Array }) => ({ kind, bytes: each.bytes })
  const { before, chunks } = bundleOf({
    head: { fleet, image: image.digest, since: since?.digest ?? null },
    // Omit the first policy. Its digest is the fleet's id, so every member already has that policy.
    statements: [
      ...chain.slice(1).slice(-MAX_STATEMENTS.policies).map(statement('policy')),
      ...pushesOfImage.slice(-MAX_STATEMENTS.pushes).map(statement('push')),
      ...plans.slice(0, MAX_STATEMENTS.plans).map(statement('plan')),
    ],
    manifest: (await store.manifestBytes(image.digest))!,
    endorsement: image.endorsement ?? new Uint8Array(),
    index: image.index,
    without: new Set(since?.index.map(ref => ref.digest)),
    base: format === 2 ? (since?.index ?? []) : undefined,
  })
  return {
    image,
    size: format === 1 ? chunks.reduce((sum, { length }) => sum + length, before.byteLength) : undefined,
    send: (write, signal) =>
      context.during(image.digest, async () => {
        await write(before)
        if (format === 1) await sendChunks(context, title, chunks, write, signal)
        else await context.during((since ?? image).digest, () => sendPatch(context, image, since, write, signal))
      }),
  }
}

async function sendChunks(
  { store }: BundleContext,
  title: string,
  chunks: readonly ChunkRef[],
  write: Write,
  signal: AbortSignal,
): Promise<void> {
  for (const { digest } of chunks) {
    signal.throwIfAborted()
    const chunk = await store.get(digest)
    if (chunk === undefined)
      throw new FleetError('not-found', `chunk ${digest.slice(0, 12)} of ${title} was removed during the export`)
    await write(chunk.bytes)
  }
}

function sendPatch(
  { store }: BundleContext,
  image: StoredImage,
  since: StoredImage | undefined,
  write: Write,
  signal: AbortSignal,
): Promise<void> {
  // Verify each chunk's digest, not only its checksum, because the importer cannot request a corrupt chunk again.
  const verifying = { has: store.has, read: async (chunk: Digest) => (await store.get(chunk))?.bytes }
  const emit = (window: PatchWindow): Promise<boolean> => write(windowFrame(window)).then(() => true)
  const pair = { image: image.index, base: since?.index ?? [] }
  return compressors(() => makePatch(verifying, pair, { similarOnly: false, signal, emit }))
}
