import { type Built, findEarlierImage, type Manifest } from '../../../../protocol/index.ts'
import type { Context } from '../../../context.ts'
import type { Content, ContentFields } from '../content.ts'
import { measure } from '../measure.ts'
import { openSource } from '../source.ts'

/** Finds an image on the daemon that an older fleetd built from `path`, with the manifest's name and version. */
export async function builtEarlier(context: Context, path: string, manifest: Manifest): Promise<Built | undefined> {
  const { client, signal } = context
  const { images } = await client.call('GET /v1/images')
  const namesakes = images.filter(({ name, version }) => name === manifest.name && version === manifest.version)
  if (namesakes.length === 0) return undefined
  const daemon = await client.call('GET /v1/info')
  const earlier = await findEarlierImage({
    manifest,
    namesakes: namesakes.map(({ digest }) => digest),
    wasUpgradedFromFirst: daemon.upgradedFrom === '0.1' || daemon.version.startsWith('0.1.'),
    measure: async packing => measureOnce(context, await openSource(path, { kind: 'tree', ...packing }, signal)),
  })
  if (earlier === undefined) return undefined
  const { name, version, size, chunks } = earlier.manifest
  return { digest: earlier.digest, name, version, size, chunks, newChunks: 0, warnings: [earlier.warning] }
}

/** Computes the manifest fields for `content`, then closes `content`. Uploads nothing and skips the build cache. */
export async function measureOnce(context: Context, content: Content): Promise<ContentFields> {
  try {
    return (await measure(context, content.kind === 'oci' ? content : { ...content, location: undefined })).fields
  } finally {
    await content.close()
  }
}
