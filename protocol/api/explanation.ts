import * as z from 'zod'
import { label, nodeId } from '../statements/fields.ts'
import { list } from './fields.ts'

/** An image that no live member has in full. */
export const missingImageSchema = z.object({
  /** The image's `name:version`, or a prefix of its digest. */
  image: z.string(),
  /** Some of the members that last had the image. */
  holders: list(z.object({ name: z.string(), status: z.string() })),
})
export type MissingImage = z.infer<typeof missingImageSchema>

export const explanationPartSchema = z.object({
  /** The layer that the text is about. Absent if it is about the whole host. */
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
  /** The same explanation as `reason`, split by layer. */
  parts: list(explanationPartSchema).optional(),
})
export type Explanation = z.infer<typeof explanationSchema>

export const explanationText = (parts: readonly ExplanationPart[]): string =>
  parts.map(({ layer, text }) => (layer === undefined ? text : `${layer}: ${text}`)).join('; ')
