import * as z from 'zod'
import { label, nodeId } from '../statements/fields.ts'
import { list } from './fields.ts'

/** An image that no live member has in full. */
export const missingImageSchema = z.object({
  /** `name:version`, or the start of its digest. */
  image: z.string(),
  /** Some of the members that had it. */
  holders: list(z.object({ name: z.string(), status: z.string() })),
})
export type MissingImage = z.infer<typeof missingImageSchema>

export const explanationPartSchema = z.object({
  /** Absent if it is about the whole host. */
  layer: label.optional(),
  text: z.string(),
  missingImage: missingImageSchema.optional(),
})
export type ExplanationPart = z.infer<typeof explanationPartSchema>

export const explanationSchema = z.object({
  node: nodeId,
  name: z.string(),
  group: label,
  reason: z.string(),
  /** What `reason` says, by layer. */
  parts: list(explanationPartSchema).optional(),
})
export type Explanation = z.infer<typeof explanationSchema>

export const explanationText = (parts: readonly ExplanationPart[]): string =>
  parts.map(({ layer, text }) => (layer === undefined ? text : `${layer}: ${text}`)).join('; ')
