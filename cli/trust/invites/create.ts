import {
  FleetError,
  type FleetId,
  formatToken,
  generateKeyPair,
  INVITE,
  type Invite,
  inviteSchema,
  type KeyPair,
  LIMITS,
  type MemberView,
  type Millis,
  type Statement,
  sign,
  toDocument,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { short, stamp } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { assertOperator, readAuthority } from '../authority.ts'
import { loadKey } from '../keys/store.ts'
import { ignoringInviteLimits } from './list.ts'

interface Options {
  readonly ttl?: number
  readonly once?: true
  readonly class?: 'cloud' | 'physical' | 'intermittent'
  readonly group?: string
  readonly secretsOf?: string
  readonly zone?: string
  readonly tag?: Readonly<Record<string, string>>
}

const DEFAULT_TTL_MS = 24 * 60 * 60_000
/** How many other members a token lists as bootstrap addresses, besides this daemon. */
const MAX_BOOTSTRAP_PEERS = 4

export async function invite(context: Context, options: Options): Promise<void> {
  const { token, invite, fleet } = await createInvite(context, options)
  const { body } = invite
  context.show({ token, expires: body.expires, fleet, id: invite.id }, () => token)
  context.hint(
    `On the new host, before ${stamp(body.expires)}: fleetd --join TOKEN\nAnyone with the token can join; treat it like a password.\nTo withdraw it: fleetctl invites revoke ${short(invite.id)}`,
  )
}

/** Signs an invite with `signer`, or else with the context's key, and records it in the fleet. */
export async function createInvite(
  context: Context,
  options: Options,
  signer?: KeyPair,
): Promise<{ token: string; invite: Statement<Invite>; fleet: FleetId }> {
  // Fetch the fleet's policy before loading the key, so that the error for a missing fleet suggests "fleetctl init".
  const [authority, info, { members }] = await Promise.all([
    readAuthority(context),
    context.client.call('GET /v1/info'),
    context.client.call('GET /v1/members'),
  ])
  if (options.once === true) assertEnforced(members)
  const operator = signer ?? (await loadKey(context))
  assertOperator(authority, operator.publicKey, context.keyFile)

  const now = Date.now() as Millis
  const key = generateKeyPair()
  const body: Invite = checked(inviteSchema, {
    key: key.publicKey,
    expires: (now + (options.ttl ?? DEFAULT_TTL_MS)) as Millis,
    ...(options.once === true ? { once: true } : {}),
    ...(options.class === undefined ? {} : { class: options.class }),
    ...(options.group === undefined ? {} : { group: options.group }),
    ...(options.secretsOf === undefined ? {} : { secretsOf: options.secretsOf }),
    ...(options.zone === undefined ? {} : { zone: options.zone }),
    ...(options.tag === undefined ? {} : { tags: options.tag }),
  })
  const invite = sign(INVITE, authority.fleet, now, body, [operator])
  const chain = authority.chain.map(policy => policy.bytes)
  // Add other members as bootstrap addresses, because this host may be gone when the token is used.
  const others = members.filter(
    member => member.status === 'alive' && member.id !== info.id && member.class !== 'intermittent',
  )
  const bootstrap = new Set([
    // Use at most half of the address limit for this host, to leave room for the other members.
    ...info.addresses.slice(0, LIMITS.addresses / 2),
    ...others.slice(0, MAX_BOOTSTRAP_PEERS).flatMap(({ addrs }) => addrs.slice(0, 1)),
  ])
  const token = formatToken({ chain, invite, key, bootstrap: [...bootstrap].slice(0, LIMITS.addresses) })

  await record(context, invite)
  return { token, invite, fleet: authority.fleet }
}

function assertEnforced(members: readonly MemberView[]): void {
  const old = ignoringInviteLimits(members)
  if (old !== undefined)
    throw new FleetError(
      'refused',
      `cannot limit the invite to one host: fleetd 0.1 on ${old} would ignore the limit; upgrade those hosts, or use a short --ttl instead of --once`,
    )
}

/**
 * Records the invite for `invites list`. On failure, only prints a warning, because the token and its one-use limit
 * work without the record. `not-found` is ignored, since fleetd 0.1 lacks the route.
 */
async function record(context: Context, invite: Statement<Invite>): Promise<void> {
  try {
    await context.client.call('POST /v1/invites', { body: { statement: toDocument(invite.bytes) } })
  } catch (error) {
    if (context.signal.aborted) throw error
    const { code, message } = toFleetError(error)
    if (code !== 'not-found')
      printWarnings(context, [
        `failed to record the invite: ${message}; it may be missing from "fleetctl invites list", so keep the token in case you need to revoke it`,
      ])
  }
}
