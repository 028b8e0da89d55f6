import { type Authority, grantsOf, type KeyPair } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { readAuthority } from './authority.ts'
import { loadKey } from './keys/store.ts'

/** The user's key, and the fleet that it signs for. */
export interface Signer {
  readonly key: KeyPair
  readonly authority: Authority
}

export async function signerOf(context: Context): Promise<Signer> {
  const key = await loadKey(context)
  return { key, authority: await readAuthority(context) }
}

/**
 * Whether a plan needs no signature besides this key's. True for any deployer, because deployers are exempt from the
 * policy's signature threshold.
 */
export const signsAlone = ({ authority: { policy }, key }: Signer): boolean =>
  policy.threshold === 1 || grantsOf(policy, [key.publicKey]).length > 0
