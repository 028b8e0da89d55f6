import { afterEach, expect, test } from 'vitest'
import { FleetError } from '../../../../protocol/index.ts'
import { ask, digestOf, pushImage, type RegistryNode, type RegistryWorld, registryWorld, testImage } from './support.ts'

// Registry behaviour when the disk has lost data or is full.

let world: RegistryWorld | undefined
afterEach(() => world?.close())

const wholeAt = ({ store }: RegistryNode): boolean =>
  store.images().every(({ index }) => index.every(({ digest }) => store.has(digest)))

test('pushing an image again repairs a stored blob that is missing a chunk', async () => {
  world = await registryWorld(1)
  const node = world.nodes[0]!
  const image = testImage([700_000])
  await pushImage(node, 'team/shop', 'v1', image)
  const layer = `/v2/team/shop/blobs/${digestOf(image.layers[0]!)}`
  expect((await ask(node, 'HEAD', layer)).status).toBe(200)
  const lost = node.store.images()[0]!.index.reduce((a, b) => (a.length > b.length ? a : b))
  await node.store.remove({ images: [], chunks: [lost.digest] })
  expect((await ask(node, 'HEAD', layer)).status).toBe(404)
  const mount = `/v2/team/shop/blobs/uploads/?mount=${digestOf(image.layers[0]!)}&from=team/shop`
  expect((await ask(node, 'POST', mount)).status).toBe(202)
  await pushImage(node, 'team/shop', 'v1', image)
  expect(wholeAt(node)).toBe(true)
})

test('returns 507 and discards the upload when the disk is full', async () => {
  world = await registryWorld(1)
  const node = world.nodes[0]!
  const { headers } = await ask(node, 'POST', '/v2/team/shop/blobs/uploads/')
  node.store.guard(() => Promise.reject(new FleetError('no-space', 'the disk is full')))
  const refused = await ask(node, 'PATCH', headers.location!, { body: Buffer.alloc(300_000) })
  expect(refused.status).toBe(507)
  expect(Buffer.from(refused.bytes).toString()).toContain('no room')
  expect((await ask(node, 'GET', headers.location!)).status).toBe(404)
})
