import { FleetError } from '../errors.ts'
import { CERTIFICATE, type Certificate, INVITE, INVITE_REVOCATION, type Invite } from '../statements/admission.ts'
import { open, type Statement } from '../statements/statement.ts'
import { assertOperator, isSignedByOperator, wasEverOperator } from './checks.ts'
import { openOrReuse } from './last-opened.ts'
import type { Authority } from './types.ts'

/** Verifies that a current or former operator signed the invite. */
export function openInvite(authority: Authority, bytes: Uint8Array): Statement<Invite> {
  const invite = openOrReuse(INVITE, authority.fleet, bytes)
  if (!wasEverOperator(authority, invite))
    throw new FleetError('unauthorized', 'the invite is not signed by an operator of this fleet')
  return invite
}

/** Verifies the invite inside a certificate, and checks that the invite's key signed the certificate. */
export function inviteOf(authority: Authority, certificate: Statement<Certificate>): Statement<Invite> {
  const invite = openInvite(authority, certificate.body.invite)
  if (certificate.signers.length !== 1 || certificate.signers[0] !== invite.body.key)
    throw new FleetError(
      'unauthorized',
      "the node's certificate is invalid: it is not signed with the key of its invite",
    )
  return invite
}

export const INVITE_FACT_KINDS = ['invite', 'use', 'revocation'] as const
export type InviteFactKind = (typeof INVITE_FACT_KINDS)[number]

/** A verified statement about an invite: the invite itself, a certificate made with it, or its revocation. */
export type InviteFact = { readonly invite: Statement<Invite> } & (
  | { readonly kind: 'invite'; readonly statement: Statement<Invite> }
  | { readonly kind: 'use'; readonly statement: Statement<Certificate> }
  | { readonly kind: 'revocation'; readonly statement: Statement<{ readonly reason: string }> }
)

/** Verifies a certificate, even that of a revoked node. */
export function openInviteUse(authority: Authority, bytes: Uint8Array): Extract<InviteFact, { kind: 'use' }> {
  const statement = open(CERTIFICATE, authority.fleet, bytes)
  return { kind: 'use', statement, invite: inviteOf(authority, statement) }
}

/**
 * Verifies an invite, a certificate made with it, or its revocation. Throws `unauthorized`, `corrupt` or `too-large`.
 */
export function openInviteFact(authority: Authority, kind: InviteFactKind, bytes: Uint8Array): InviteFact {
  if (kind === 'invite') {
    const invite = openInvite(authority, bytes)
    return { kind, statement: invite, invite }
  }
  if (kind === 'use') return openInviteUse(authority, bytes)
  const statement = open(INVITE_REVOCATION, authority.fleet, bytes)
  const invite = openInvite(authority, statement.body.invite)
  if (!heldOfficeSince(authority, statement, invite)) assertOperator(authority, statement)
  return { kind, statement, invite }
}

/**
 * Whether a signer has been an operator at any time since the invite was created. This rule keeps an invite's
 * revocation valid after its signer is removed, without letting a removed key revoke later invites.
 */
function heldOfficeSince({ chain }: Authority, { signers }: Statement<unknown>, invite: Statement<Invite>): boolean {
  const last = chain.findLastIndex(({ body }) => signers.some(key => body.operators.includes(key)))
  return last >= 0 && invite.clock <= (chain[last + 1]?.clock ?? Number.POSITIVE_INFINITY)
}

/** Whether the invite's signer is still an operator. If not, the invite is treated as expired. */
export const hasCurrentSigner = (authority: Authority, invite: Statement<Invite>): boolean =>
  isSignedByOperator(authority, invite)
