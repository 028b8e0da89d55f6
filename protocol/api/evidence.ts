import * as z from 'zod'
import { evidenceSchema } from '../images/evidence.ts'
import { counter, digest, label, nodeId, time } from '../statements/fields.ts'
import { list, nodeRef } from './fields.ts'

export const evidenceQuerySchema = z.strictObject({ node: nodeRef.optional() })
export const evidenceListSchema = z.object({
  evidence: list(
    z.object({
      digest,
      node: nodeId,
      name: label,
      layer: label,
      version: z.string().nullable(),
      at: time,
      cause: evidenceSchema.shape.cause,
      reason: z.string(),
      bytes: counter,
      /** The names of the members that store this evidence. */
      holders: list(z.string()),
    }),
  ),
})
export type EvidenceList = z.infer<typeof evidenceListSchema>
/** A reference to an evidence bundle, by its digest or an unambiguous prefix. */
export const evidenceRef = z.strictObject({
  digest: z.string().regex(/^[0-9a-f]{4,64}$/, 'expected a digest or a digest prefix'),
})
export const evidenceViewSchema = z.object({ digest, evidence: evidenceSchema })
export type EvidenceView = z.infer<typeof evidenceViewSchema>
