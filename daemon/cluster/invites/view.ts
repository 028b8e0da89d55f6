import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  type Authority,
  type Digest,
  hasCurrentSigner,
  type InviteView,
  type Millis,
  type NodeId,
  openInviteUse,
  toDocument,
} from '../../../protocol/index.ts'
import type { InviteEntry } from './registry.ts'

/** How many certificates are verified before yielding to the event loop. */
const CERTIFICATES_PER_TURN = 32

export interface CertifiedMember {
  readonly id: NodeId
  readonly name: string
  readonly certificate: Uint8Array
}

/** Lists the recorded invites, plus any others that are found in members' certificates. */
export async function listInvites(
  authority: Authority,
  recorded: readonly InviteEntry[],
  members: readonly CertifiedMember[],
  now: Millis,
): Promise<InviteView[]> {
  const all = new Map<Digest, InviteEntry>(
    recorded.map(entry => [entry.invite.id, { ...entry, uses: new Map(entry.uses) }]),
  )
  for (const [index, { id, certificate }] of members.entries()) {
    if (index % CERTIFICATES_PER_TURN === 0) await nextTurn()
    const use = openInviteUse(authority, certificate)
    const entry = all.get(use.invite.id) ?? { invite: use.invite, revocation: undefined, uses: new Map() }
    if (!entry.uses.has(id)) entry.uses.set(id, use)
    all.set(use.invite.id, entry)
  }
  const names = new Map(members.map(({ id, name }) => [id, name]))
  return [...all.values()].map(entry => viewOf(entry, authority, names, now)).sort((a, b) => a.createdAt - b.createdAt)
}

function viewOf(entry: InviteEntry, authority: Authority, names: Map<NodeId, string>, now: Millis): InviteView {
  const { invite, uses } = entry
  const { key: _key, once = false, ...limits } = invite.body
  const revocation = entry.revocation?.statement
  return {
    id: invite.id,
    state: stateOf(entry, authority, now),
    createdAt: invite.clock,
    by: invite.signers,
    once,
    ...limits,
    revocation:
      revocation === undefined
        ? null
        : { at: revocation.clock, by: revocation.signers, reason: revocation.body.reason },
    hosts: [...uses]
      .map(([id, { statement }]) => ({
        id,
        name: names.get(id) ?? null,
        joinedAt: statement.clock,
        revoked: authority.revoked.has(id),
      }))
      .sort((a, b) => a.joinedAt - b.joinedAt),
    statement: toDocument(invite.bytes),
  }
}

function stateOf({ invite, revocation, uses }: InviteEntry, authority: Authority, now: Millis): InviteView['state'] {
  if (revocation !== undefined) return 'revoked'
  if (invite.body.once === true && uses.size > 0) return 'used'
  return now > invite.body.expires || !hasCurrentSigner(authority, invite) ? 'expired' : 'open'
}
