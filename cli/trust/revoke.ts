import { type Millis, type NodeId, REVOCATION, revocationSchema, sign, toDocument } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { findTargetNode } from '../nodes/target-node.ts'
import { printWarnings } from '../output/warnings.ts'
import { assertOperator, readAuthority } from './authority.ts'
import { loadKey } from './keys/store.ts'

export async function revoke(context: Context, node: string, { reason }: { readonly reason: string }): Promise<void> {
  const member = await findTargetNode(context, node)
  const operator = await loadKey(context)
  const authority = await readAuthority(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const body = checked(revocationSchema, { node: member.id, reason })
  const revocation = sign(REVOCATION, authority.fleet, Date.now() as Millis, body, [operator])
  const warnings = await lastHostWarnings(context, member.id)
  await context.client.call('POST /v1/revocations', { body: { statement: toDocument(revocation.bytes) } })
  context.show({ node: member.id, name: member.name, reason }, () => `${member.name} (${member.id}) is revoked`)
  printWarnings(context, warnings)
  context.hint(
    'If the revoked node held secrets, give them new values with "fleetctl secret set", and redeploy the apps that use them.',
  )
}

/** Warns if `node` is its group's last host, because `status` checks the quorum only of groups that have hosts. */
async function lastHostWarnings({ client }: Context, node: NodeId): Promise<string[]> {
  // A failure to list the members must not prevent the revocation.
  const listed = await client.call('GET /v1/members').catch(() => undefined)
  if (listed === undefined) return []
  const group = listed.members.find(({ id }) => id === node)?.group
  const hasOthers = listed.members.some(each => each.group === group && each.id !== node && each.status !== 'left')
  if (group === undefined || hasOthers) return []
  return [
    `group ${group} has no hosts left, so "fleetctl status" no longer lists it, even if its ledger has lost its quorum. To use the group again, run "fleetctl status --group ${group}", which prints the recovery command if one is needed.`,
  ]
}
