import { type Digest, ENDORSEMENT, FleetError, type Millis, sign, toDocument } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'

/** Signs an image that was pushed to a member's registry, or built through the API. */
export async function imageSign(context: Context, reference: string): Promise<void> {
  const endorse = await endorserOf(context)
  const { findImage } = await import('./build/index.ts')
  const { digest, manifest } = await findImage(context, reference)
  await endorse(digest)
  const { name, version } = manifest
  context.show({ digest, name, version }, () => digest)
  context.hint(
    `Signed ${name}:${version}\nNext: fleetctl rollout start --group GROUP --layer LAYER --image ${reference}`,
  )
}

/**
 * Returns a function that signs an image stored on the daemon. Throws `refused` unless the user has a publisher key.
 */
export async function endorserOf(context: Context): Promise<(image: Digest) => Promise<void>> {
  const { fleet, policy } = await readAuthority(context)
  const publisher = await loadKey(context)
  if (!policy.publishers.includes(publisher.publicKey))
    throw new FleetError(
      'refused',
      `the key ${context.keyFile} is not a publisher of this fleet; choose a different key with --key`,
    )
  return async image => {
    const { bytes } = sign(ENDORSEMENT, fleet, Date.now() as Millis, { image }, [publisher])
    await context.client.call('POST /v1/images/:ref/endorsement', {
      params: { ref: image },
      body: { statement: toDocument(bytes) },
    })
  }
}
