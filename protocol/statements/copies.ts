import * as z from 'zod'
import { imageName, imageVersion } from '../images/manifest.ts'
import { LIMITS } from '../limits.ts'
import { digest } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * An order from an operator or publisher that sets how many replicas of an image the fleet keeps. The newest order for
 * each image wins.
 */
export const copiesOrderSchema = z.object({
  image: digest,
  /** The image's name and version, repeated here because the assigned nodes may not have the manifest yet. */
  name: imageName,
  version: imageVersion,
  /** 0 cancels replication. */
  copies: z.number().int().min(0).max(LIMITS.copies),
})
export type CopiesOrder = z.infer<typeof copiesOrderSchema>
export const COPIES_ORDER: StatementKind<CopiesOrder> = {
  domain: 'fleetd/copies/1',
  schema: copiesOrderSchema,
  maxBytes: LIMITS.order,
}
