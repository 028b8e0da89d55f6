import * as z from 'zod'
import { label, nodeId, time } from '../statements/fields.ts'
import { promiseState, serviceName } from '../statements/member.ts'
import { list, nodeRef } from './fields.ts'
import { memberStatus } from './fleet.ts'

/** The state of one host promise on one node. */
export const hostPromiseViewSchema = z.object({
  promise: serviceName,
  node: nodeId,
  nodeName: label,
  status: memberStatus,
  /** The promise's last reported state, or `unknown` if the node is unreachable. */
  state: promiseState,
  /** The reason, if the promise is not kept. */
  reason: z.string(),
  /** The fraction of the last 24 hours in which the promise held, from 0 to 1. Null if there is no data yet. */
  kept: z.number().min(0).max(1).nullable(),
  /** When the promise was last broken, and when a repair last began. */
  brokenAt: time.nullable(),
  repairedAt: time.nullable(),
})
export type HostPromiseView = z.infer<typeof hostPromiseViewSchema>

export const promisesQuerySchema = z.strictObject({ node: nodeRef.optional() })
export const promisesViewSchema = z.object({ promises: list(hostPromiseViewSchema) })
export type PromisesView = z.infer<typeof promisesViewSchema>

export const promiseRef = z.strictObject({ name: serviceName })
/** `problem` describes a failure. Omit it to report success. */
export const reportSchema = z.strictObject({ problem: z.string().min(1).max(512).optional() })
