import { type Digest, type FleetId, open, POLICY, type PolicyView } from '../../../protocol/index.ts'

/** The digest of the current policy, which differs between the two sides of a fork. */
export function policyDigest({ fleet, chain }: PolicyView): Digest {
  // Policy 1 is signed before the fleet has an id.
  const signedFor = chain.length === 1 ? '' : (fleet as string as FleetId)
  return open(POLICY, signedFor, new Uint8Array(Buffer.from(chain.at(-1)!, 'base64url'))).id
}
