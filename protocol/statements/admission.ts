import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { bytes, label, nodeClass, nodeId, publicKey, reason, tags, time } from './fields.ts'
import type { StatementKind } from './statement.ts'
import { joinTags, splitTags } from './tags.ts'

/**
 * An operator's invite. Until the invite expires, any holder of its private key may sign certificates for new nodes
 * that meet the constraints below.
 */
export const inviteSchema = z.object({
  key: publicKey,
  expires: time,
  /** If `class`, `group` or `zone` is set, a joining node must have that value. */
  class: nodeClass.optional(),
  group: label.optional(),
  zone: label.optional(),
  tags: tags.optional(),
  /** Admits one node only. fleetd 0.1 ignores this. */
  once: z.literal(true).optional(),
  /** Gives the node this group's secrets as `group` does, but lets it move to another. fleetd 0.3 ignores this. */
  secretsOf: label.optional(),
})
export type Invite = z.infer<typeof inviteSchema>
export const INVITE: StatementKind<Invite> = {
  domain: 'fleetd/invite/1',
  schema: inviteSchema.extend({ extendedTags: tags.optional() }).transform(joinTags),
  toWire: splitTags,
  maxBytes: LIMITS.invite,
  tooLarge: { subject: 'the invite and its tags', remedy: 'set some of the tags on the host instead' },
}

/** A node's proof of membership, signed with the invite's key. It embeds the invite, so it can be verified offline. */
export const certificateSchema = z.object({
  node: nodeId,
  /** The whole INVITE envelope. */
  invite: bytes(LIMITS.invite),
  /**
   * Set if the node joined with a fleetd that forwards orders with their signatures. Such a node cannot pose as an
   * older version in order to send unsigned orders.
   */
  signsOrders: z.literal(true).optional(),
})
export type Certificate = z.infer<typeof certificateSchema>
export const CERTIFICATE: StatementKind<Certificate> = {
  domain: 'fleetd/certificate/1',
  schema: certificateSchema,
  maxBytes: LIMITS.certificate,
}

/** An operator's statement that permanently bans a node from the fleet. Revocations are never deleted. */
export const revocationSchema = z.object({ node: nodeId, reason })
export type Revocation = z.infer<typeof revocationSchema>
export const REVOCATION: StatementKind<Revocation> = {
  domain: 'fleetd/revocation/1',
  schema: revocationSchema,
  maxBytes: LIMITS.revocation,
}

/** An operator's statement that revokes an invite. Nodes that have already joined with the invite remain members. */
export const inviteRevocationSchema = z.object({
  /**
   * The whole INVITE envelope. It is embedded because the invite's expiry determines how long the revocation is kept,
   * and some members may never have seen the invite.
   */
  invite: bytes(LIMITS.invite),
  reason,
})
export const INVITE_REVOCATION: StatementKind<z.infer<typeof inviteRevocationSchema>> = {
  domain: 'fleetd/invite-revocation/1',
  schema: inviteRevocationSchema,
  maxBytes: LIMITS.inviteRevocation,
}
