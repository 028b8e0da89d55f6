import { promisify } from 'node:util'
import { brotliCompress } from 'node:zlib'
import {
  type Authority,
  encode,
  FleetError,
  type NodeId,
  type Policy,
  type Statement,
} from '../../../protocol/index.ts'

// Limits on the policies and revocations that operators submit. Documents received from peers are exempt, so that
// members never disagree about the policy or about who is revoked.

/** The maximum number of revocations. A member has room to store this many alongside the longest policy chain. */
export const MAX_REVOCATIONS = 16_000

/**
 * Limits on the policy chain. An invite token must hold the whole chain, and has room for 1,024 policies and 16 MiB
 * (256 KiB compressed). MAX_CHAIN is below those limits, to reserve room for policies that remove a key.
 */
export const MAX_CHAIN = { policies: 960, bytes: 14 * 1024 * 1024, packedBytes: 224 * 1024 }

/** Throws `refused` if the fleet cannot store a revocation of this node. */
export function assertRoomForRevocation({ revoked }: Pick<Authority, 'revoked'>, node: NodeId): void {
  if (revoked.size < MAX_REVOCATIONS || revoked.has(node)) return
  throw new FleetError(
    'refused',
    `cannot revoke node ${node}: the fleet has reached its limit of ${MAX_REVOCATIONS} revocations; to exclude the node, move all other hosts to a new fleet`,
  )
}

/**
 * Throws `refused` if the policy chain would exceed MAX_CHAIN. A policy that removes a key is exempt, because removing
 * a key is urgent.
 */
export async function assertRoomForPolicy(
  { chain, policy }: Pick<Authority, 'chain' | 'policy'>,
  next: Statement<Policy>,
): Promise<void> {
  if (next.body.version <= policy.version || removesKey(policy, next.body)) return
  if (await fits([...chain, next].map(({ bytes }) => bytes))) return
  throw new FleetError(
    'refused',
    `cannot apply policy ${next.body.version}: the policy history, which every invite token contains, would exceed its size limit. Only policies that remove a key are still accepted; for other changes, move the hosts to a new fleet`,
  )
}

const keysOf = ({ operators, publishers, deployers = [] }: Policy) => [
  operators,
  publishers,
  deployers.map(({ key }) => key),
]

function removesKey(before: Policy, after: Policy): boolean {
  const kept = keysOf(after)
  return keysOf(before).some((keys, role) => keys.some(key => !kept[role]!.includes(key)))
}

async function fits(chain: readonly Uint8Array[]): Promise<boolean> {
  const bytes = encode(chain)
  if (chain.length > MAX_CHAIN.policies || bytes.byteLength > MAX_CHAIN.bytes) return false
  if (bytes.byteLength <= MAX_CHAIN.packedBytes) return true
  return (await promisify(brotliCompress)(bytes)).byteLength <= MAX_CHAIN.packedBytes
}
