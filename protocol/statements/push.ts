import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { bytes, digest, nodeId, reference, repository, time } from './fields.ts'
import type { StatementKind } from './statement.ts'

/** What a tag or digest points to after a push to the registry. */
const pushedSchema = z.object({
  /** The SHA-256 of the OCI manifest or index. Registries call this the image digest. */
  manifest: digest,
  /** The fleetd image, of kind `oci`, that holds the manifest and everything that it refers to. */
  image: digest,
  /** The manifest's OCI `subject`, or null. A sha512 subject is stored as the SHA-256 of its digest string. */
  subject: digest.nullable(),
  /** The manifest's SHA-512, if it was pushed under that digest. fleetd 0.1 ignores it. */
  sha512: z
    .string()
    .regex(/^[0-9a-f]{128}$/)
    .optional(),
})
export type Pushed = z.infer<typeof pushedSchema>

/**
 * Records a registry push: `repository:reference` now points to `pushed`. For each reference, the push with the highest
 * (`at`, statement id) wins, so nodes that have seen the same pushes resolve the reference identically.
 */
export const pushSchema = z
  .object({
    /**
     * The node that received the push. Its certificate is included so that the push can still be verified after the
     * node leaves the fleet.
     */
    node: nodeId,
    certificate: bytes(LIMITS.certificate),
    repository,
    /** A tag, or `sha256:` and the manifest's own digest. */
    reference,
    /** Null: the reference was deleted. */
    pushed: pushedSchema.nullable(),
    /** The time of the push by the receiving node's clock. Always later than the push that it replaces. */
    at: time,
  })
  .refine(
    ({ reference, pushed }) =>
      pushed === null || !reference.startsWith('sha256:') || reference === `sha256:${pushed.manifest}`,
    'a digest reference must match the pushed manifest',
  )
export type Push = z.infer<typeof pushSchema>
export const PUSH: StatementKind<Push> = { domain: 'fleetd/push/1', schema: pushSchema, maxBytes: LIMITS.push }
