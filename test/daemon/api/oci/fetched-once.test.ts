import { randomBytes } from 'node:crypto'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { addOciImage, type StoredImage } from '../../../../rollout/index.ts'
import { eventually } from '../../../support/wait.ts'
import { ask, digestOf, imageOf, pushImage, type RegistryNode, type RegistryWorld, registryWorld } from './support.ts'

// Tests that each chunk is downloaded only once when whole-image fetches (for replication or rollouts) overlap with
// each other or with the partial fetches of a registry pull.

const { signal } = new AbortController()
const layer = randomBytes(2_000_000)
/**
 * How many bytes may be transferred in addition to the OCI layer, for manifests and configs. This is less than a full
 * chunk, so sending a chunk twice fails the test.
 */
const DOCUMENT_BYTES = 4_000

let world: RegistryWorld
let origin: RegistryNode
let node: RegistryNode

beforeEach(async () => {
  world = await registryWorld(2, { copies: false })
  ;[origin, node] = world.nodes as [RegistryNode, RegistryNode]
})
afterEach(() => world.close())

/** Pushes an image to `origin`, and makes `node` download the image's chunk index but not the chunks. */
async function published(repository: string, layers: readonly Uint8Array[]): Promise<StoredImage> {
  await pushImage(origin, repository, 'v1', imageOf(layers))
  await eventually('the tag to be known', () => node.pushes.resolve(repository, 'v1') !== undefined)
  return node.images.learn(node.pushes.resolve(repository, 'v1')!.body.pushed.image, signal)
}

async function pull(repository: string): Promise<void> {
  const { bytes } = await ask(node, 'GET', `/v2/${repository}/blobs/${digestOf(layer)}`)
  expect(digestOf(bytes)).toBe(digestOf(layer))
}

async function fetch(image: StoredImage): Promise<void> {
  await node.images.fetch(image.digest, { signal })
  expect(node.images.heldChunks(image)).toBe(image.index.length)
}

const expectSentOnce = (bytes = layer.length): void =>
  expect(origin.images.traffic().sent).toBeLessThan(bytes + DOCUMENT_BYTES)

test('downloads a layer only once when a registry pull and an image fetch run concurrently', async () => {
  const image = await published('shop', [layer])
  await Promise.all([fetch(image), pull('shop'), pull('shop')])
  expectSentOnce()
})

test('transfers a shared layer once when two images are fetched concurrently', async () => {
  const images = [await published('shop', [layer]), await published('blog', [randomBytes(500), layer])]
  await Promise.all(images.map(fetch))
  expectSentOnce()
})

test('transfers each chunk once when overlapping partial fetches and a repair run concurrently', async () => {
  const image = await published('shop', [layer])
  const { length } = image.index
  await Promise.all([
    node.images.fetchPart(image, { from: 0, to: length - 3 }, signal),
    node.images.fetchPart(image, { from: 3, to: length }, signal),
    node.images.repair(image, [4, 5, 6], signal),
  ])
  expect(node.images.heldChunks(image)).toBe(length)
  expectSentOnce()
})

test('a registry pull completes when a concurrent fetch of the same image is cancelled', async () => {
  const image = await published('shop', [layer])
  const cancel = new AbortController()
  const onProgress = ({ done }: { done: number }): void => void (done > 0 && cancel.abort())
  const fetching = node.images.fetch(image.digest, { signal: cancel.signal, onProgress })
  await Promise.all([expect(fetching).rejects.toThrow('cancelled'), pull('shop')])
})

test('fetching an image that no peer has does not block the fetch of another image with the same chunks', async () => {
  const image = await published('shop', [layer])
  const [digest] = image.manifest.blobs![0]!
  const orphan = await addOciImage(node.store, 'orphan', 'v1', [{ digest, refs: image.index }])
  await node.store.endorse(orphan.digest, new Uint8Array(1))
  await Promise.all([fetch(orphan), fetch(image)])
  expectSentOnce()
})
