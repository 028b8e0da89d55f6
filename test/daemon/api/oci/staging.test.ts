import { randomBytes } from 'node:crypto'
import { mkdir, readdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { chunks, type Digest, sha256 } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'
import {
  ask,
  digestOf,
  imageOf,
  pushBlob,
  putManifest,
  type RegistryNode,
  type RegistryWorld,
  registryWorld,
} from './support.ts'

// Tests blob staging: uploaded blobs are written directly to the chunk store and kept until a manifest references them.

let world: RegistryWorld
let node: RegistryNode

beforeEach(async () => {
  world = await registryWorld(1)
  node = world.nodes[0]!
})
afterEach(() => world.close())

const begin = async (): Promise<string> => (await ask(node, 'POST', '/v2/a/blobs/uploads/')).headers.location!
const get = (blob: Uint8Array, headers = {}) => ask(node, 'GET', `/v2/a/blobs/${digestOf(blob)}`, { headers })
const stored = (): Digest[] => [...node.store.state().chunks.keys()]
const collectable = (): Digest[] => stored().filter(chunk => !node.store.state().held.has(chunk))

async function expectServed(blob: Uint8Array): Promise<void> {
  expect(digestOf((await get(blob)).bytes)).toBe(digestOf(blob))
}

test.each([[[]], [[1, 20_000, 20_000, 1_048_576, 1_300_000]]])(
  'stores the same chunks as an image build would when a blob is uploaded in parts of %j bytes',
  async (sizes: number[]) => {
    const blob = Buffer.concat([randomBytes(1_500_000), Buffer.alloc(900_000), randomBytes(300_000)])
    const location = await begin()
    let at = 0
    for (const size of sizes) {
      await ask(node, 'PATCH', location, { body: blob.subarray(at, at + size) })
      at += size
    }
    await ask(node, 'PUT', `${location}?digest=${digestOf(blob)}`, { body: blob.subarray(at) })
    const expected = new Set<Digest>()
    for await (const chunk of chunks(Readable.from([blob]))) expected.add(sha256(chunk))
    expect(new Set(stored())).toEqual(expected)
    await expectServed(blob)
    const { bytes } = await get(blob, { range: 'bytes=700000-1400000' })
    expect(digestOf(bytes)).toBe(digestOf(blob.subarray(700_000, 1_400_001)))
  },
)

test('concurrent uploads do not corrupt each other through reused buffers', async () => {
  const blobs = Array.from({ length: 5 }, () => randomBytes(3_200_000))
  await Promise.all(blobs.map(blob => pushBlob(node, 'a', blob)))
  for (const blob of blobs) await expectServed(blob)
})

test('discards the bytes of an upload request whose body is shorter than its Content-Range', async () => {
  const blob = randomBytes(600_000)
  const location = await begin()
  await ask(node, 'PATCH', location, { body: blob.subarray(0, 300_000) })
  const payload = Readable.from([randomBytes(400_000)])
  const headers = { 'content-range': '300000-999999', 'transfer-encoding': 'chunked' }
  const { body } = await node.registry.app.inject({ payload, headers, method: 'PATCH', url: location })
  expect(body).toContain('400000 were received')
  await ask(node, 'PUT', `${location}?digest=${digestOf(blob)}`, { body: blob.subarray(300_000) })
  await expectServed(blob)
})

test('serializes concurrent requests for the same upload', async () => {
  let resume: (() => void) | undefined
  node.store.guard(async () => {
    if (resume === undefined)
      await new Promise<void>(resolve => {
        resume = resolve
      })
    return () => undefined
  })
  const location = await begin()
  const first = ask(node, 'PATCH', location, { body: randomBytes(300_000) })
  await eventually('the write to begin', () => resume !== undefined)
  const second = ask(node, 'PATCH', location, { body: 'x', headers: { 'content-range': '300000-300000' } })
  await ask(node, 'GET', location)
  resume!()
  expect([(await first).status, (await second).status]).toEqual([202, 202])
})

test("protects a pending upload's chunks from garbage collection", async () => {
  const location = await begin()
  await ask(node, 'PATCH', location, { body: randomBytes(600_000) })
  const dropped = stored()
  expect(dropped).not.toEqual([])
  expect(collectable()).toEqual([])
  await ask(node, 'DELETE', location)
  const image = imageOf([randomBytes(300_000)])
  for (const blob of [image.config, ...image.layers]) await pushBlob(node, 'a', blob)
  expect(collectable()).toEqual(dropped)
  await putManifest(node, 'a', 'v1', image.manifest)
  expect(collectable()).toEqual(stored())
  expect(await readdir(join(node.directory, 'oci/staged'))).toEqual([])
})

test('after a restart, an uploaded blob is still served and protected from garbage collection', async () => {
  const blob = randomBytes(300_000)
  await pushBlob(node, 'a', blob)
  node = await world.restartRegistry(node)
  expect(collectable()).toEqual([])
  await expectServed(blob)
})

test('treats a damaged blob as unknown until it is pushed again', async () => {
  const blob = randomBytes(600_000)
  await pushBlob(node, 'a', blob)
  await node.store.remove({ images: [], chunks: stored().slice(0, 1) })
  expect((await get(blob)).status).toBe(404)
  await pushBlob(node, 'a', blob)
  await expectServed(blob)
  await truncate(join(node.directory, 'oci/staged', sha256(blob)), 64 + 40)
  node = await world.restartRegistry(node)
  expect((await get(blob)).status).toBe(404)
})

test('imports uploaded blob files left by fleetd 0.1 at startup, and discards damaged ones', async () => {
  const [intact, damaged] = [randomBytes(300_000), randomBytes(100)]
  const folder = join(node.directory, 'oci/blobs')
  await mkdir(folder)
  await writeFile(join(folder, sha256(intact)), intact)
  await writeFile(join(folder, sha256(damaged)), 'other')
  node = await world.restartRegistry(node)
  await expectServed(intact)
  expect((await get(damaged)).status).toBe(404)
  expect(await readdir(folder)).toEqual([])
})
