import {
  type Authority,
  type Digest,
  FleetError,
  INVITE_REVOCATION,
  type InviteView,
  inviteRevocationSchema,
  isToken,
  millis,
  openInvite,
  parseToken,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { names } from '../../doctor/types.ts'
import { checked } from '../../input/checked.ts'
import { short } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { assertOperator, readAuthority } from '../authority.ts'
import { loadKey } from '../keys/store.ts'
import { hostLabel, ignoringInviteLimits, readInvites } from './list.ts'

export async function inviteRevoke(
  context: Context,
  given: string,
  options: { readonly reason?: string },
): Promise<void> {
  const [authority, invites, { members }] = await Promise.all([
    readAuthority(context),
    readInvites(context),
    context.client.call('GET /v1/members'),
  ])
  const { id, bytes } = findInvite(authority, invites, given.trim())
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const body = checked(inviteRevocationSchema, { invite: bytes, reason: options.reason ?? '' })
  const revocation = sign(INVITE_REVOCATION, authority.fleet, millis(Date.now()), body, [operator])
  await context.client.call('POST /v1/invites/revocations', { body: { statement: toDocument(revocation.bytes) } })

  const hosts = invites.find(invite => invite.id === id)?.hosts.filter(({ revoked }) => !revoked) ?? []
  const old = ignoringInviteLimits(members)
  const warnings =
    old === undefined
      ? []
      : [`new hosts can still join with this invite through members that run fleetd 0.1, so upgrade ${old}`]
  const kept = hosts.length === 0 ? '' : `; hosts that joined with it keep their access: ${names(hosts.map(hostLabel))}`
  context.show({ id, hosts, warnings }, () => `invite ${short(id)} is revoked${kept}`)
  printWarnings(context, warnings)
}

/**
 * Finds an invite by its token or id prefix. Errors do not quote an invalid argument, as it may be a mistyped token.
 */
function findInvite(
  authority: Authority,
  invites: readonly InviteView[],
  given: string,
): { id: Digest; bytes: Uint8Array } {
  if (isToken(given)) {
    const { fleet, invite } = parseToken(given, millis(0))
    if (fleet === authority.fleet) return invite
    throw new FleetError(
      'refused',
      `cannot revoke the invite: its token is for fleet ${short(fleet)}, not for this fleet ${short(authority.fleet)}`,
    )
  }
  if (!/^[0-9a-f]{4,64}$/i.test(given))
    throw new FleetError(
      'bad-input',
      'expected an invite token, or at least 4 characters of an id from "fleetctl invites list"',
    )
  const found = invites.filter(({ id }) => id.startsWith(given.toLowerCase()))
  if (found.length === 0)
    throw new FleetError(
      'not-found',
      `no invite has the id ${short(given)}; see "fleetctl invites list", or give its token`,
    )
  if (found.length > 1)
    throw new FleetError(
      'bad-input',
      `${given} matches several invites: ${names(found.map(({ id }) => short(id)))}; use a longer id prefix`,
    )
  return openInvite(authority, Buffer.from(found[0]!.statement, 'base64url'))
}
