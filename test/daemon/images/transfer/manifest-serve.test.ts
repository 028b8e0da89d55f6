import { expect, test } from 'vitest'
import { createManifestFetcher } from '../../../../daemon/images/transfer/manifest-fetch.ts'
import { describeImage } from '../../../../daemon/images/transfer/manifest-serve.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import { type ChunkRef, encodeIndex, encodeManifest, seededRandom, sha256 } from '../../../../protocol/index.ts'
import type { ImageCatalog, StoredImage } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { manifestOf } from '../../../support/manifest.ts'
import { quiet } from '../../network/support.ts'

const refs = Array.from({ length: 2001 }, (_, at) => ({ digest: sha256(Buffer.from(`${at}`)), length: 60_000 }))

function imageOf(index: readonly ChunkRef[]): StoredImage {
  const manifest = manifestOf(index)
  return { digest: sha256(encodeManifest(manifest)), manifest, index, endorsement: new Uint8Array(9) }
}
function catalogOf(...images: StoredImage[]): ImageCatalog {
  const image = (digest: string) => images.find(each => each.digest === digest)
  const manifestBytes = async (digest: string) => encodeManifest(image(digest)!.manifest)
  return { image, images: () => images, manifestBytes } as Partial<ImageCatalog> as ImageCatalog
}

test('sends a chunk index in one small response when both hosts hold an earlier version of the image', async () => {
  const [old, next] = [imageOf(refs.slice(0, -1)), imageOf(refs.slice(1))]
  const provider = { store: catalogOf(old, next), vouched: () => false }
  const sizes: number[] = []
  const request: Network['request'] = async (_peer, _service, body) => {
    const response = await describeImage(provider, body)
    sizes.push(response.byteLength)
    return response
  }
  const learn = createManifestFetcher({
    store: catalogOf(old),
    random: seededRandom(1),
    log: quiet,
    vouched: () => false,
    assertTrusted() {},
    network: { self: nodeNumber(1), links: () => [], request } as Partial<Network> as Network,
    providers: () => [nodeNumber(2)],
    async admit(_digest, { index }) {
      expect(index).toEqual(encodeIndex(next.index))
      return next
    },
  })
  await learn(next.digest, AbortSignal.timeout(5_000))
  expect(sizes).toHaveLength(1)
  expect(sizes[0]).toBeLessThan(600)
})
