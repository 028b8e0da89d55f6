import { type Authority, grantsOf, type KeyPair, type Policy, type PublicKey } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { readAuthority } from './authority.ts'
import { describeKey, loadKey } from './keys/store.ts'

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
const needsNoCosigner = (policy: Policy, key: PublicKey): boolean =>
  policy.threshold === 1 || grantsOf(policy, [key]).length > 0

export const signsAlone = ({ authority, key }: Signer): boolean => needsNoCosigner(authority.policy, key.publicKey)

export interface KeyRights {
  /** The user's public key, if it signs releases as a deployer. */
  readonly deployer: PublicKey | undefined
  readonly signsAlone: boolean
}

/** Describes the user's key. It needs no signer and no passphrase, so a dry run can ask too. */
export async function rightsOf(context: Context, signer?: Signer): Promise<KeyRights> {
  const key = (signer?.key ?? (await describeKey(context).catch(() => undefined)))?.publicKey
  if (key === undefined) return { deployer: undefined, signsAlone: true }
  const { policy } = signer?.authority ?? (await readAuthority(context))
  const isDeployer = grantsOf(policy, [key]).length > 0 && !policy.publishers.includes(key)
  return { deployer: isDeployer ? key : undefined, signsAlone: needsNoCosigner(policy, key) }
}
