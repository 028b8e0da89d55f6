import { type NodeId, type PublicKey, publicKeyOf } from '../identity/ids.ts'
import type { Policy } from '../statements/policy.ts'
import { allGrants } from './grants.ts'

/** Returns the keys of all operators, publishers, deployers and members of a fleet. */
export const keysOfFleet = (policy: Policy, members: readonly { readonly id: NodeId }[]): ReadonlySet<PublicKey> =>
  new Set([
    ...policy.operators,
    ...policy.publishers,
    ...allGrants(policy).map(({ key }) => key),
    ...members.map(({ id }) => publicKeyOf(id)),
  ])
