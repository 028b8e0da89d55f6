import { type Millis, REVOCATION, revocationSchema, sign, toDocument } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { findTargetNode } from '../nodes/target-node.ts'
import { assertOperator, readAuthority } from './authority.ts'
import { loadKey } from './keys/store.ts'

export async function revoke(
  context: Context,
  node: string,
  { reason }: { readonly reason: string },
): Promise<undefined> {
  const member = await findTargetNode(context, node)
  const operator = await loadKey(context)
  const authority = await readAuthority(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const body = checked(revocationSchema, { node: member.id, reason })
  const revocation = sign(REVOCATION, authority.fleet, Date.now() as Millis, body, [operator])
  await context.client.call('POST /v1/revocations', { body: { statement: toDocument(revocation.bytes) } })
  context.show({ node: member.id, name: member.name, reason }, () => `${member.name} (${member.id}) is revoked`)
  context.hint(
    'If the revoked node held secrets, give them new values with "fleetctl secret set", and redeploy the apps that use them.',
  )
  return
}
