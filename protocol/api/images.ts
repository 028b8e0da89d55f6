import * as z from 'zod'
import { imageName, imageVersion, manifestSchema, provenanceSchema } from '../images/manifest.ts'
import { counter, digest, label, nodeId, publicKey } from '../statements/fields.ts'
import { imageRef, list } from './fields.ts'

const imageKind = manifestSchema.shape.kind
const nameAndDigest = z.object({ digest, name: imageName, version: imageVersion })

export const buildSchema = z.strictObject({
  /** An absolute path on the daemon's host. */
  path: z.string().max(4096).startsWith('/', 'expected an absolute path'),
  name: label,
  version: label,
  /** Images of kind `oci` are not built; they are pushed to the registry (`--oci`). */
  kind: imageKind.exclude(['oci']),
  labels: manifestSchema.shape.labels.default({}),
  provenance: provenanceSchema.default({}),
  requires: manifestSchema.shape.requires.optional(),
  barrier: z.boolean().optional(),
  reversible: z.boolean().optional(),
})
export type Build = z.output<typeof buildSchema>

/** The progress of an operation, in bytes. `total` is null while it is unknown. */
export const progressSchema = z.object({ done: counter, total: counter.nullable() })

export const MAX_PREFERRED_HOLDERS = 64
export const spareCopyRequestSchema = z.strictObject({
  /** The members that should make the copy, best first. Others are used if none of them can. */
  prefer: z.array(nodeId).max(MAX_PREFERRED_HOLDERS).readonly().default([]),
})
export const spareCopyProgressSchema = z.object({ name: z.string(), done: counter, total: counter })
export type SpareCopyProgress = z.infer<typeof spareCopyProgressSchema>
export const spareCopySchema = z.object({
  /** The names of the live members that have the whole image. */
  holders: list(z.string()),
  /**
   * The error from each member that was asked to copy the image. Empty if any member succeeded, or if there was no
   * member to ask.
   */
  problems: list(z.string()),
})
export type SpareCopy = z.infer<typeof spareCopySchema>

export const builtSchema = nameAndDigest.extend({
  /** The image's size in bytes. */
  size: counter,
  chunks: counter,
  /** The number of chunks that were not in the store yet. */
  newChunks: counter,
  /**
   * Warnings about content that the image could not preserve or that will not work on a host. Absent if there are none.
   */
  warnings: list(z.string()).optional(),
})
export type Built = z.infer<typeof builtSchema>

/**
 * Why an image is protected from garbage collection. `busy` means that it is being fetched, unpacked, verified or
 * exported. `copy` means that this node holds a replica, or that the designated replica holders do not have the image
 * yet.
 */
export const keptFor = z.enum(['running', 'previous', 'staged', 'wanted', 'pinned', 'busy', 'copy'])

/** The replicas of an image. Other members may have the image too. */
export const copiesSchema = z.object({
  /** The requested number of replicas. */
  wanted: counter,
  /**
   * The members chosen to hold a replica; fewer than `wanted` if too few are eligible. `whole` is true if the member's
   * replica is complete.
   */
  keepers: list(z.object({ node: nodeId, name: label, zone: label, whole: z.boolean() })),
})
export type Copies = z.infer<typeof copiesSchema>

export const imageSchema = nameAndDigest.extend({
  kind: imageKind,
  /** The image's size in bytes. */
  size: counter,
  chunks: counter,
  /** How many verified chunks this node has. The image is complete when this equals `chunks`. */
  held: counter,
  /** True if a publisher listed in the policy has signed the image's digest. */
  endorsed: z.boolean(),
  /** A pinned image is never garbage collected on this node. */
  pinned: z.boolean(),
  /** Why this node protects the image from garbage collection. If empty, the image is removed when space is needed. */
  kept: list(keptFor),
  /** Null if no replicas were requested. */
  copies: copiesSchema.nullable(),
})
export type ImageView = z.infer<typeof imageSchema>
export const imagesSchema = z.object({ images: list(imageSchema) })
export type ImageList = z.infer<typeof imagesSchema>

export const imageDetailSchema = imageSchema.extend({
  manifest: manifestSchema,
  /** The publishers that signed the image. */
  endorsers: list(publicKey),
})
export type ImageDetail = z.infer<typeof imageDetailSchema>

export const pinnedSchema = nameAndDigest.extend({ pinned: z.boolean() })

export const imageCopiesSchema = nameAndDigest.extend({
  copies: copiesSchema.nullable(),
  /**
   * When the newest replica order was signed, by its signer's clock, or 0 if there is none. The next order must have a
   * later timestamp.
   */
  orderedAt: counter,
})
export type ImageCopies = z.infer<typeof imageCopiesSchema>

export const removedSchema = nameAndDigest.extend({
  /** The number of bytes freed. Chunks shared with other images are kept. */
  bytes: counter,
})

export const collectSchema = z.strictObject({
  /** Remove every unprotected image, even if no space is needed. */
  all: z.boolean().default(false),
  /** Only report what would be removed. */
  dryRun: z.boolean().default(false),
})
export const collectedSchema = z.object({
  images: list(nameAndDigest),
  chunks: counter,
  /** The number of bytes that were freed, or that would be freed if this were not a dry run. */
  bytes: counter,
  dryRun: z.boolean(),
  /** In bytes: the image store's usage and quota, the disk's free space, and `--min-free`. */
  used: counter,
  quota: counter,
  free: counter,
  minFree: counter,
})

export const fetchProgressSchema = z.object({
  /** How many of the `total` bytes this node has and has verified. */
  done: counter,
  total: counter,
  /** The number of bytes that this node already had, from this image or another. */
  reused: counter,
  /** Bytes per second. */
  rate: z.number().nonnegative(),
  etaSeconds: z.number().nonnegative().nullable(),
  /** The number of peers that the image is being fetched from. */
  peers: counter,
})
export type FetchProgress = z.infer<typeof fetchProgressSchema>

export const diffQuerySchema = z.strictObject({
  /** The earlier image to compare with. */
  since: imageRef,
})
/** The estimated download size of the chunks that a host lacks, after patching and compression, excluding framing. */
const transferEstimateSchema = z.object({
  /** The download size if the host fetches from another zone or has a download rate limit. */
  bytes: counter,
  /**
   * The minimum and maximum download size for a host that fetches from its own zone with no rate limit. The size varies
   * because such transfers skip patching and compression whenever sending plain chunks is faster.
   */
  fastLink: z.object({ minBytes: counter, maxBytes: counter }),
})
export type TransferEstimate = z.infer<typeof transferEstimateSchema>
export const imageDiffSchema = z.object({
  from: nameAndDigest,
  to: nameAndDigest,
  /** The first 1,000 changes, sorted by path. `mode` means that the executable bit differs. */
  changes: list(z.object({ path: z.string(), what: z.enum(['added', 'removed', 'content', 'type', 'link', 'mode']) })),
  total: counter,
  /** The number and uncompressed size of the chunks that are in `to` but not in `from`. */
  lacking: z.object({ chunks: counter, bytes: counter }),
  /** The estimated download size. Null unless this host has both images in full. Older daemons omit it. */
  transfer: transferEstimateSchema.nullable().optional(),
})
export type ImageDiff = z.infer<typeof imageDiffSchema>

export const exportQuerySchema = z.strictObject({
  /** An image that the importing host already has. Chunks shared with it are left out. */
  since: imageRef.optional(),
  /** `true` includes the newest plans that roll out this image. */
  plan: z.enum(['true', 'false']).default('false'),
  /**
   * The bundle format. Format 2 is compressed, so the response has no Content-Length. `auto` picks format 2 unless a
   * host on fleetd 0.1 might import the bundle.
   */
  format: z.enum(['1', '2', 'auto']).default('1'),
})

export const importSchema = z.strictObject({
  /** An absolute path on the daemon's host. */
  path: z.string().max(4096).startsWith('/', 'expected an absolute path'),
})
export const importedSchema = nameAndDigest.extend({
  /** The image's size in bytes. */
  size: counter,
  chunks: counter,
  /** The number of chunks read from the bundle. This node already had the others. */
  newChunks: counter,
  /** The number of policies in the bundle that were new to this daemon. */
  policies: counter,
  plans: list(
    z.object({
      group: label,
      generation: counter,
      /** True if this node's ledger accepted the plan. A plan for another group is only forwarded. */
      started: z.boolean(),
      /** Set, along with `started`, if this node already had the plan and its rollout has ended. */
      repeated: z.boolean().optional(),
      /** Why the plan was not started. */
      reason: z.string(),
    }),
  ),
  /** Why this host cannot run the release of a plan that has started, such as a missing secret. */
  problem: z.string().optional(),
})
export type Imported = z.infer<typeof importedSchema>

export const verifyQuerySchema = z.strictObject({
  /** `true`: chunks that are damaged or missing are fetched from peers. */
  repair: z.enum(['true', 'false']).default('false'),
})
export const verifiedSchema = z.object({
  digest,
  chunks: counter,
  /** The number of chunks that this node does not have. */
  missing: counter,
  /** Chunks whose bytes do not match their digest. */
  damaged: list(digest),
  /** How many damaged or missing chunks were fetched again from peers. */
  repaired: counter,
})

export const imagePeersSchema = z.object({
  copies: copiesSchema.nullable(),
  peers: list(
    z.object({
      node: nodeId,
      name: label,
      /** The number of bytes of this image received from the peer. */
      bytes: counter,
      /** The number of bytes of this image sent to the peer. */
      sent: counter,
      /** The peer announces that it has the image or is fetching it. */
      offers: z.boolean(),
      /** The peer sent corrupt data, so nothing more is requested from it. */
      banned: z.boolean(),
    }),
  ),
})
export type ImagePeers = z.infer<typeof imagePeersSchema>
