import { toFleetError } from '../../../protocol/errors.ts'
import { type KeyPair, type Millis, openStoredRecovery, RECOVERY, sign, toDocument } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain, stamp } from '../../output/text.ts'
import { readAuthority } from '../../trust/authority.ts'
import { RENEW_RECOVERIES } from '../quorum.ts'

/** Re-signs the ledger recoveries that only former operators signed. Hosts that join later would reject them. */
export async function renewRecoveries(context: Context, key: () => Promise<KeyPair>): Promise<void> {
  const { statements } = await context.client.call('GET /v1/recoveries/orphaned').catch((error: unknown) => {
    // fleetd 0.1 lacks this route, so treat `not-found` as an empty list.
    if (toFleetError(error).code === 'not-found') return { statements: [] }
    throw error
  })
  if (statements.length === 0) return
  const [authority, operator] = [await readAuthority(context), await key()]
  if (!authority.policy.operators.includes(operator.publicKey)) {
    context.hint(
      `Warning: new hosts will not accept a ledger recovery that was signed by a removed operator. A remaining operator must run: ${RENEW_RECOVERIES}`,
    )
    return
  }
  for (const statement of statements) {
    const { body } = openStoredRecovery(authority, Buffer.from(statement, 'base64url'))
    const again = sign(RECOVERY, authority.fleet, Date.now() as Millis, body, [operator])
    await context.client.call('POST /v1/recoveries', { body: { statement: toDocument(again.bytes) } })
    context.hint(
      `re-signed the record of group ${body.group}'s ledger recovery (${stamp(body.at)}, reason: ${plain(body.reason)}), so that new hosts accept the recovered ledger`,
    )
  }
}
