import { keysOfFleet, type PublicKey } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readAuthority } from '../../trust/authority.ts'

/** Returns a test for whether a key is in the policy or is a member's. It asks the daemon once, and only if used. */
export function fleetKeys(context: Context): (key: PublicKey) => Promise<boolean> {
  let keys: Promise<ReadonlySet<PublicKey>> | undefined
  return async key => {
    keys ??= fetchKeys(context)
    return (await keys).has(key)
  }
}

async function fetchKeys(context: Context): Promise<ReadonlySet<PublicKey>> {
  const [{ policy }, { members }] = await Promise.all([readAuthority(context), context.client.call('GET /v1/members')])
  return keysOfFleet(policy, members)
}
