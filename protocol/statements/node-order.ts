import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { label, nodeId, reason, time } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * An operator's order to one node. To prevent replay, an order can be used only once and expires a few minutes after
 * signing.
 *
 * `drain` takes the host out of service until `undrain`. `consent` lets a rollout update a host of a protected group.
 * `taint` marks a slot for reinstallation. `hotfix` opens a slot for manual changes and reinstalls it at `until`;
 * `extend` postpones the reinstall, and `clear` starts it now.
 */
export const nodeOrderSchema = z.object({
  node: nodeId,
  /** Null means all layers of the node, and is used with `taint`, `drain`, `undrain` and `consent`. */
  layer: label.nullable(),
  act: z.enum(['taint', 'hotfix', 'extend', 'clear', 'drain', 'undrain', 'consent']),
  /**
   * For `hotfix` and `extend`, when the manually changed slot is reinstalled. For `consent`, when the permission to
   * update the host expires.
   */
  until: time,
  /** For `drain`: first moves the apps that have data. This is a critical field. */
  withData: z.literal(true).optional(),
  reason,
})
export type NodeOrder = z.infer<typeof nodeOrderSchema>
export const NODE_ORDER: StatementKind<NodeOrder> = {
  domain: 'fleetd/mark/1',
  schema: nodeOrderSchema,
  maxBytes: LIMITS.order,
}
