import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { digest, label, nodeClass, nodeId, publicKey, reason, tags, time } from '../statements/fields.ts'
import { list } from './fields.ts'
import { sized } from './route.ts'

const invitedHostSchema = z.object({
  id: nodeId,
  /** Null for a node that is no longer listed as a member. */
  name: label.nullable(),
  /** When the host redeemed the invite, by that host's clock. */
  joinedAt: time,
  /** Whether the node itself was revoked. */
  revoked: z.boolean(),
})
export type InvitedHost = z.infer<typeof invitedHostSchema>

const inviteViewSchema = z.object({
  id: digest,
  /** Only an `open` invite admits new hosts. An invite whose signer was removed is `expired`. */
  state: z.enum(['open', 'used', 'revoked', 'expired']),
  createdAt: time,
  expires: time,
  by: list(publicKey),
  once: z.boolean(),
  class: nodeClass.optional(),
  group: label.optional(),
  zone: label.optional(),
  tags: tags.optional(),
  revocation: z.object({ at: time, by: list(publicKey), reason }).nullable(),
  /** The hosts that joined with this invite, oldest first. */
  hosts: list(invitedHostSchema),
  /** The signed invite in base64url, for embedding in a revocation. The token's private key is not included. */
  statement: z.string(),
})
export type InviteView = z.infer<typeof inviteViewSchema>

export const INVITE_ROUTES = {
  'GET /v1/invites': {
    summary: 'List invites, oldest first, with the hosts that joined with each invite',
    result: z.object({ invites: list(inviteViewSchema) }),
  },
  'POST /v1/invites': {
    summary: 'Record a signed invite, so that it is listed before a host uses it',
    ...sized(LIMITS.invite),
    result: z.object({}),
  },
  'POST /v1/invites/revocations': {
    summary: 'Submit a signed revocation of an invite, so that no more hosts can join with the invite',
    ...sized(LIMITS.inviteRevocation),
    result: z.object({}),
  },
} as const
