import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { bytes, digest, label, nodeId, publicKey } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * A node's signed request to be replaced by a new host. No host can replace the node without this request. The private
 * key for `key` is given only to the new host, through the launch command.
 */
export const launchSchema = z.object({
  node: nodeId,
  key: publicKey,
  /** The new host's name. Launching the same name again must not create a second host. */
  host: label,
  /** The layer being replaced, the new host's image, and the previous image. */
  layer: label,
  image: digest,
  previous: digest.nullable(),
  /** The id under which the plan's roster lists the node being replaced. The new host inherits that roster entry. */
  seat: nodeId,
})
export type Launch = z.infer<typeof launchSchema>
export const LAUNCH: StatementKind<Launch> = {
  domain: 'fleetd/launch/1',
  schema: launchSchema,
  maxBytes: LIMITS.launch,
}

/**
 * A new host's proof that it was launched to replace another host. It is signed with the private key for the launch
 * request's `key`, and is valid only for `node`.
 */
export const launchClaimSchema = z.object({ node: nodeId, launch: bytes(LIMITS.launch) })
export type LaunchClaim = z.infer<typeof launchClaimSchema>
export const LAUNCH_CLAIM: StatementKind<LaunchClaim> = {
  domain: 'fleetd/launch-claim/1',
  schema: launchClaimSchema,
  maxBytes: LIMITS.claim,
}
