import * as z from 'zod'
import { openEnum } from '../codec/newer.ts'
import { check } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { parseJson } from '../input/text.ts'
import { LIMITS } from '../limits.ts'
import { counter, digest, label, nodeId, time } from '../statements/fields.ts'

const text = z.string().max(2048)

/** The diagnostic data that is saved from a slot before the slot is replaced. */
export const evidenceSchema = z.object({
  format: z.literal('fleetd/evidence/1'),
  node: nodeId,
  name: label,
  layer: label,
  image: digest,
  version: z.string().max(512).nullable(),
  /** The slot's name. Empty if the layer is the host itself. */
  slot: z.string().max(8),
  at: time,
  /**
   * Why the evidence was saved. `marked`: the slot is being reinstalled. `failed`: its program was unhealthy, and is
   * being rolled back or restarted. `replaced`: the host and its disks are being terminated.
   */
  cause: openEnum(z.enum(['marked', 'failed', 'replaced'])),
  reason: text,
  program: z.object({ state: z.string().max(32), reason: text }),
  health: z.object({ health: z.string().max(32), reason: text }),
  /** The tail of the program's output. */
  log: z.string().max(64 * 1024),
  /**
   * How the slot differs from its image, or null if they were not compared. For a small changed file, `content` holds
   * its contents in base64.
   */
  drift: z
    .object({
      total: counter,
      differences: z
        .array(
          z.object({
            path: z.string().max(4096),
            what: z.string().max(32),
            content: z
              .string()
              .max(32 * 1024)
              .optional(),
          }),
        )
        .max(64),
    })
    .nullable(),
})
export type Evidence = z.infer<typeof evidenceSchema>

/** Encodes evidence as JSON for storage. Also returns the SHA-256 digest that identifies it. */
export function encodeEvidence(evidence: Evidence): { readonly digest: Digest; readonly bytes: Uint8Array } {
  const bytes = Buffer.from(JSON.stringify(evidence))
  return { digest: sha256(bytes), bytes }
}

/** Throws `too-large` or `corrupt` on invalid evidence. */
export function openEvidence(bytes: Uint8Array): Evidence {
  if (bytes.byteLength > LIMITS.evidence)
    throw new FleetError(
      'too-large',
      `the evidence bundle is ${bytes.byteLength} bytes; the limit is ${LIMITS.evidence}`,
    )
  const found = check(evidenceSchema, parseJson(Buffer.from(bytes).toString()))
  if (!found.success)
    throw new FleetError('corrupt', 'cannot read the evidence bundle: the data is damaged or in the wrong format')
  return found.data
}
