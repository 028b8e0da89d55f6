import { createHash, randomBytes } from 'node:crypto'
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { releaseManifest } from '../../../../cli/apps/deploy/release.ts'
import type { Context } from '../../../../cli/context.ts'
import { measureStored } from '../../../../cli/images/build/index.ts'
import { LIMITS, type Release, sha256 } from '../../../../protocol/index.ts'
import { addOciImage, MAX_ALIASES } from '../../../../rollout/index.ts'
import { eventually } from '../../../support/wait.ts'
import {
  ask,
  digestOf,
  OCI_INDEX,
  OCI_MANIFEST,
  putManifest,
  type RegistryNode,
  type RegistryWorld,
  registryWorld,
} from './support.ts'

let world: RegistryWorld
let here: RegistryNode
let there: RegistryNode
beforeAll(async () => {
  world = await registryWorld(2, { copies: false })
  here = world.nodes[0]!
  there = world.nodes[1]!
})
afterAll(() => world.close())

const sha512 = (bytes: Uint8Array): string => `sha512:${createHash('sha512').update(bytes).digest('hex')}`
const descriptor = (bytes: Uint8Array, mediaType = 'application/octet-stream') => ({
  mediaType,
  digest: sha512(bytes),
  size: bytes.byteLength,
})
const json = (value: object): Buffer => Buffer.from(JSON.stringify({ schemaVersion: 2, ...value }))
const headers = { 'content-type': 'application/octet-stream' }
const upload = (body: Uint8Array, digest = sha512(body)) =>
  ask(here, 'POST', `/v2/any/blobs/uploads/?digest=${digest}`, { body, headers })
const served = async (node: RegistryNode, url: string) => {
  const response = await ask(node, 'GET', url)
  return [response.status, response.headers['docker-content-digest'], sha512(response.bytes)]
}
async function pushBySha512(repository: string, query = '', more: object = {}) {
  const layer = randomBytes(1_000)
  await upload(layer)
  const manifest = json({ config: descriptor(layer), layers: [descriptor(layer)], ...more })
  const response = await putManifest(here, repository, sha512(manifest) + query, manifest)
  expect([response.status, response.headers['docker-content-digest']]).toEqual([201, sha512(manifest)])
  return { layer, manifest, digest: sha512(manifest), response }
}

test('a blob uploaded in chunks with a sha512 digest survives a restart and mounts in another repository', async () => {
  const blob = randomBytes(600_000)
  const digest = sha512(blob)
  const location = (await ask(here, 'POST', '/v2/any/blobs/uploads/')).headers.location!
  await ask(here, 'PATCH', location, { body: blob.subarray(0, 400_000), headers })
  const done = await ask(here, 'PUT', `${location}?digest=${digest}`, { body: blob.subarray(400_000), headers })
  expect([done.status, done.headers.location]).toEqual([201, `/v2/any/blobs/${digest}`])
  await world.restartRegistry(here)
  expect(await served(here, `/v2/any/blobs/${digest}`)).toEqual([200, digest, digest])
  expect((await ask(here, 'POST', `/v2/other/blobs/uploads/?mount=${digest}&from=any`)).status).toBe(201)
})

test('accepts an empty blob, and rejects a wrong digest or an unknown algorithm', async () => {
  expect((await upload(Buffer.alloc(0))).status).toBe(201)
  const wrong = sha512(Buffer.from('other'))
  expect((await upload(Buffer.from('content'), wrong)).code()).toBe('DIGEST_INVALID')
  expect((await ask(here, 'HEAD', `/v2/any/blobs/${wrong}`)).status).toBe(404)
  expect((await putManifest(here, 'any', wrong, json({ manifests: [] }), OCI_INDEX)).code()).toBe('DIGEST_INVALID')
  expect((await ask(here, 'POST', '/v2/any/blobs/uploads/?digest-algorithm=sha512')).status).toBe(202)
  expect((await ask(here, 'POST', '/v2/any/blobs/uploads/?digest-algorithm=md5')).code()).toBe('DIGEST_INVALID')
})

test('serves and unpacks an image by sha512 digest', async () => {
  const { layer, manifest } = await pushBySha512('multi')
  const index = json({ manifests: [descriptor(manifest, OCI_MANIFEST)] })
  await putManifest(here, 'multi', 'v1', index, OCI_INDEX)
  // The index keeps its own copy of each platform manifest, so deleting the manifest must not break pulls.
  expect((await ask(here, 'DELETE', `/v2/multi/manifests/${sha512(manifest)}`)).status).toBe(202)
  await eventually(
    'the pushes to arrive',
    () => there.pushes.resolve('multi', 'v1') !== undefined && there.pushes.of('multi').length === 2,
  )
  expect(await served(there, `/v2/multi/manifests/${sha512(manifest)}`)).toEqual([
    200,
    sha512(manifest),
    sha512(manifest),
  ])
  expect(await served(there, `/v2/multi/blobs/${sha512(layer)}`)).toEqual([200, sha512(layer), sha512(layer)])

  const slot = join(here.directory, 'slot')
  await mkdir(slot)
  await here.images.unpack(here.pushes.resolve('multi', 'v1')!.body.pushed.image, slot, AbortSignal.timeout(10_000))
  expect(await readFile(join(slot, 'blobs', ...sha512(layer).split(':')))).toEqual(layer)
})

test('deleting a manifest by sha512 digest removes all of its tags', async () => {
  const { manifest, digest, response } = await pushBySha512('tags', '?tag=a&tag=b')
  expect(response.headers['oci-tag']).toBe('a, b')
  await putManifest(here, 'tags', 'plain', manifest)
  expect(await served(here, '/v2/tags/manifests/b')).toEqual([200, digest, digest])
  expect(await served(here, '/v2/tags/manifests/plain')).toEqual([200, digestOf(manifest), digest])
  for (const tag of ['a', 'b']) await ask(here, 'DELETE', `/v2/tags/manifests/${tag}`)
  expect(await served(here, `/v2/tags/manifests/${digest}`)).toEqual([200, digest, digest])
  expect((await putManifest(here, 'tags', `${digest}?tag=-bad`, manifest)).status).toBe(400)
  expect((await ask(here, 'DELETE', `/v2/tags/manifests/${digest}`)).status).toBe(202)
  expect(here.pushes.of('tags')).toEqual([])
})

test('the referrers API lists sha512 digests when the subject and its referrer were pushed by sha512', async () => {
  const subject = await pushBySha512('signed')
  const signature = await pushBySha512('signed', '', { subject: descriptor(subject.manifest, OCI_MANIFEST) })
  await putManifest(here, 'signed', 'signature', signature.manifest)
  expect(signature.response.headers['oci-subject']).toBe(subject.digest)
  const { manifests } = (await ask(here, 'GET', `/v2/signed/referrers/${subject.digest}`)).json()
  expect(manifests).toMatchObject([{ digest: signature.digest }])
})

test('a release made from a pushed image keeps the sha512 digests of its blobs', async () => {
  const { layer } = await pushBySha512('released', '?tag=v1')
  const image = here.images.resolve('released:v1')
  const context = { client: { stream: async () => image } } as unknown as Context
  const { fields } = await measureStored(context, 'released:v1')
  expect(releaseManifest('shop', '1', fields, {} as Release).labels).toEqual({ [sha256(layer)]: sha512(layer) })
})

test('can store an image that has the maximum number of blobs and of sha512 digests', async () => {
  const blobs = Array.from({ length: LIMITS.blobs }, (_, at) => {
    const bytes = Buffer.from(String(at))
    return {
      digest: sha256(bytes),
      refs: [{ digest: sha256(bytes), length: 70_000 }],
      alias: at < MAX_ALIASES ? sha512(bytes) : undefined,
    }
  })
  const image = await addOciImage(here.store, 'n'.repeat(128), 'v'.repeat(128), blobs)
  expect(Object.keys(image.manifest.labels)).toHaveLength(MAX_ALIASES)
})

test('does not serve content that does not match its sha512 digest', async () => {
  const { layer } = await pushBySha512('honest')
  const alias = sha512(Buffer.from('other content'))
  const refs = [{ digest: sha256(layer), length: layer.byteLength }]
  await addOciImage(here.store, 'damaged', 'v1', [{ digest: sha256(layer), refs, alias }])
  expect((await ask(here, 'GET', `/v2/damaged/blobs/${alias}`)).status).toBe(422)
})
