import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { importBundle } from '../../../../daemon/images/bundles/import.ts'
import { formatFor } from '../../../../daemon/images/bundles/index.ts'
import { keyPairFromSeed, type Manifest } from '../../../../protocol/index.ts'
import { fleet } from '../../../protocol/fleet.ts'
import { memorySource } from '../../../rollout/images/bundle-support.ts'
import { edited, text } from '../../../rollout/images/patches/support.ts'
import { imageOf, isWhole, type Scratch, scratch } from '../../../rollout/images/support.ts'
import { bundleBytes, endorse, type Host, host } from './support.ts'

const operator = keyPairFromSeed(new Uint8Array(32).fill(9))
const FLEET = fleet(operator, { publishers: [operator.publicKey] })
const V1 = text(200 * 1024, 1)

let box: Scratch
let origin: Host
let site: Host
beforeEach(async () => {
  box = await scratch()
  origin = await host(join(box.dir, 'origin'), FLEET.authority)
  site = await host(join(box.dir, 'site'), FLEET.authority)
})
afterEach(() => box.close())

const take = (bytes: Uint8Array) =>
  importBundle(site, memorySource(bytes), { signal: new AbortController().signal, onProgress() {} })

async function versions() {
  const imageWith = async (content: Uint8Array) =>
    endorse(origin, FLEET, (await imageOf(origin.store, box.dir, 'shop', content)).digest)
  const [old, next] = [await imageWith(V1), await imageWith(edited(V1))]
  const whole = await bundleBytes(origin, old, { format: 2 })
  return { old, next, whole, patch: await bundleBytes(origin, next, { since: old, format: 2 }) }
}

test('exports a compressed bundle, or a small patch when --since is given', async () => {
  const { old, next, whole, patch } = await versions()
  expect(whole.length).toBeLessThan(0.6 * V1.length)
  expect(patch.length).toBeLessThan(V1.length / 50)
  expect(await take(whole)).toMatchObject({ newChunks: old.index.length })
  expect(await take(patch)).toMatchObject({ newChunks: next.index.length })
  expect(await isWhole(site.store, next.digest)).toBe(true)
  expect(site.offered).toHaveLength(old.index.length + next.index.length)
})

test('rejects a patch bundle and explains the fix if its --since image is missing or incomplete', async () => {
  const { old, whole, patch } = await versions()
  await expect(take(patch)).rejects.toThrow(
    /--since image \w{12}, which is not on this host; import that base image first/,
  )
  expect(site.store.images()).toEqual([])
  await take(whole)
  await site.store.remove({ images: [], chunks: [old.index[0]!.digest] })
  await expect(take(patch)).rejects.toThrow(/--since shop:v1, which is not complete on this host/)
})

test('reimports a patch bundle after its --since image was garbage-collected', async () => {
  const { old, whole, patch } = await versions()
  await take(whole)
  await take(patch)
  await site.store.remove({ images: [old.digest], chunks: old.index.map(({ digest }) => digest) })
  expect(await take(patch)).toMatchObject({ newChunks: 0 })
})

test('a truncated, altered or extended bundle is refused', async () => {
  const { whole } = await versions()
  await expect(take(whole.subarray(0, -1))).rejects.toThrow(/the bundle is truncated/)
  await expect(take(whole.with(-5000, whole.at(-5000)! ^ 1))).rejects.toThrow(/damaged.*copy the file again/)
  expect(site.store.bytes()).toBe(0)
  await expect(take(Buffer.concat([whole, Buffer.alloc(1)]))).rejects.toThrow(/trailing data/)
})

test('exports bundle format 1 only if it is requested or a member runs fleetd 0.1', () => {
  const [plain, release] = [{ manifest: {} as Manifest }, { manifest: { release: {} } as Manifest }]
  const current = { status: 'alive', features: ['releases'] }
  expect(formatFor(plain, [current], false)).toBe(2)
  expect(formatFor(plain, [current], true)).toBe(1)
  expect(formatFor(plain, [current, { status: 'away', features: [] }], false)).toBe(1)
  expect(formatFor(plain, [current, { status: 'left', features: [] }], false)).toBe(2)
  expect(formatFor(release, [current, { status: 'away', features: [] }], false)).toBe(2)
})
