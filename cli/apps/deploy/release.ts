import {
  type Digest,
  encodeManifest,
  FleetError,
  type Manifest,
  type Release,
  sha256,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { ContentFields } from '../../images/build/content.ts'
import { type Measured, upload } from '../../images/build/index.ts'
import { short } from '../../output/text.ts'
import { endorsementOf } from '../../trust/authority.ts'
import type { Signer } from '../../trust/signer.ts'

export const digestOf = (manifest: Manifest): Digest => sha256(encodeManifest(manifest))

export const labelOf = ({ name, version }: Manifest): string => `${name}:${version}`

/**
 * Builds a release's manifest. The default `version` is a hash of the other fields, so the same input always gives the
 * same manifest.
 */
export function releaseManifest(
  name: string,
  version: string | undefined,
  content: ContentFields & Partial<Pick<Manifest, 'labels' | 'provenance'>>,
  release: Release,
): Manifest {
  const manifest: Manifest = {
    labels: {},
    provenance: {},
    requires: {},
    barrier: false,
    reversible: true,
    format: 2,
    name,
    version: version ?? '',
    ...content,
    release,
  }
  return version === undefined ? { ...manifest, version: short(digestOf(manifest)) } : manifest
}

/** Fetches an image's manifest. Returns undefined if no reachable member has the image. */
export const manifestOf = ({ client }: Context, digest: Digest): Promise<Manifest | undefined> =>
  client.call('GET /v1/manifests/:digest', { params: { digest } }).catch((error: unknown) => {
    if (error instanceof FleetError && error.code === 'not-found') return undefined
    throw error
  })

/** Uploads the image chunks that the daemon lacks, and signs the image. */
export async function publish(
  context: Context,
  { authority, key }: Signer,
  measured: Measured,
  manifest: Manifest,
): Promise<Digest> {
  const digest = digestOf(manifest)
  const endorsement = endorsementOf(authority, key, digest, manifest)
  await upload(context, measured, manifest)
  await context.client.call('POST /v1/images/:ref/endorsement', {
    params: { ref: digest },
    body: { statement: toDocument(endorsement.bytes) },
  })
  return digest
}
