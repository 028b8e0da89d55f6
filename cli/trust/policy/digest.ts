import { type Digest, type FleetId, open, POLICY, type PolicyView } from '../../../protocol/index.ts'

/** Returns the current policy's digest. Unlike the version number, it tells two conflicting policies apart. */
export function policyDigest({ fleet, chain }: PolicyView): Digest {
  // The first policy is signed for an empty fleet id, because the fleet has no id at that point.
  const signedFor = chain.length === 1 ? '' : (fleet as string as FleetId)
  return open(POLICY, signedFor, new Uint8Array(Buffer.from(chain.at(-1)!, 'base64url'))).id
}
