import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { PatchContext } from '../../../../daemon/images/patches/context.ts'
import { createPatches } from '../../../../daemon/images/patches/index.ts'
import { OPEN, READ } from '../../../../daemon/images/patches/wire.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { encodeIndex, millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { openStore, type StoredImage } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { edited, text } from '../../../rollout/images/patches/support.ts'
import { imageOf, isWhole, memoryMetadata, noise, type Scratch, scratch } from '../../../rollout/images/support.ts'
import { quiet } from '../../network/support.ts'
import { unthrottled } from '../transfer/support.ts'

const KIB = 1024
const V1 = text(400 * KIB, 1)
const V2 = edited(V1, 300)
const signal = new AbortController().signal

type Handler = Parameters<PatchContext['network']['serve']>[1]
type Host = Awaited<ReturnType<typeof host>>

let box: Scratch
let handlers: Map<string, Handler>
let zones: Map<NodeId, string>
let requests: string[]
let closers: (() => Promise<void>)[]
beforeEach(async () => {
  box = await scratch()
  ;[handlers, zones, requests, closers] = [new Map(), new Map(), [], []]
})
afterEach(async () => {
  await Promise.all(closers.map(close => close()))
  await box.close()
})

/**
 * Creates a host that has built the given image versions. A test's first host is the seed, which is the only image
 * provider known to the other hosts.
 */
async function host(versions: readonly Uint8Array[], options: Partial<PatchContext> & { zone?: string } = {}) {
  const self = nodeNumber(zones.size + 1)
  zones.set(self, options.zone ?? 'a')
  const store = await openStore(join(box.dir, self), memoryMetadata())
  const images: StoredImage[] = []
  for (const content of versions) images.push(store.image((await imageOf(store, box.dir, 'shop', content)).digest)!)
  const traffic = createTraffic()
  const offered: number[] = []
  const patches = createPatches({
    store,
    traffic,
    log: quiet,
    random: seededRandom(1),
    now: () => millis(Date.now()),
    network: {
      self,
      links: () => [],
      serve: (service, handler) => void handlers.set(peerService(self, service), handler),
      async request(peer, service, body, limit) {
        requests.push(service)
        return handlers.get(peerService(peer, service))!(self, body, limit.signal)
      },
    },
    throttle: { up: unthrottled, down: unthrottled },
    providers: () => [nodeNumber(1)],
    isSeed: () => true,
    isNear: peer => zones.get(peer) === zones.get(self),
    knowsPatches: () => true,
    offer: (_image, at) => void offered.push(at),
    ...options,
  })
  closers.push(() => patches.stop().then(store.close))
  return { self, store, images, traffic, offered, patches }
}
const peerService = (peer: NodeId, service: string): string => `${peer}/${service}`

/** Fetches the seed's newest image as a patch, and returns whether `to` now has the complete image. */
async function fetches(to: Host, seed: Host): Promise<boolean> {
  const { digest, index } = seed.images.at(-1)!
  const image = await to.store.addImage(digest, (await seed.store.manifestBytes(digest))!, encodeIndex(index))
  await to.patches.fetch({ image, signal, onStored() {} })
  return isWhole(to.store, digest)
}

test('a host downloads a new image version as a small patch and offers the resulting chunks to peers', async () => {
  const [seed, site] = [await host([V1, V2]), await host([V1])]
  expect(await fetches(site, seed)).toBe(true)
  expect(site.traffic.total().received).toBeLessThan(V2.length / 40)
  expect(seed.traffic.total().sent).toBe(site.traffic.total().received)
  expect(site.offered).toEqual([...seed.images[1]!.index.keys()])
})

test('sends a patch to another zone only once, even if several hosts there request it concurrently', async () => {
  const seed = await host([V1, V2])
  const far = [await host([V1], { zone: 'b' }), await host([V1], { zone: 'b' }), await host([V1], { zone: 'b' })]
  // Delay requests to far[0] until the seed has replied to far[0]. On a real network, dialling causes this delay.
  const relay = handlers.get(peerService(far[0]!.self, OPEN.service))!
  handlers.set(peerService(far[0]!.self, OPEN.service), async (...args) => {
    await expect.poll(() => requests, { interval: 1 }).toContain(READ.service)
    return relay(...args)
  })
  const first = fetches(far[0]!, seed)
  await expect.poll(() => requests, { interval: 1 }).toContain(OPEN.service)
  expect(await Promise.all([first, fetches(far[1]!, seed), fetches(far[2]!, seed)])).toEqual([true, true, true])
  expect(seed.traffic.total().sent).toBe(far[0]!.traffic.total().received)
})

test('computes a patch once and serves later requests from the cache', async () => {
  const [seed, first, second] = [await host([V1, V2]), await host([V1]), await host([V1])]
  await fetches(first, seed)
  seed.store.read = () => Promise.reject(new Error('the patch is computed again'))
  expect(await fetches(second, seed)).toBe(true)
})

test('fetches a patch from the original sender if the peer in the same zone can no longer relay it', async () => {
  const [seed, relay, site] = [await host([V1, V2]), await host([V1], { zone: 'b' }), await host([V1], { zone: 'b' })]
  await fetches(relay, seed)
  handlers.delete(peerService(relay.self, READ.service))
  expect(await fetches(site, seed)).toBe(true)
})

test('discards a corrupt patch without failing the download or relaying the patch', async () => {
  const [seed, site] = [await host([V1, V2]), await host([V1])]
  const read = handlers.get(peerService(seed.self, READ.service))!
  handlers.set(peerService(seed.self, READ.service), async (...args) => {
    const response = READ.response.decode(await read(...args))
    if (typeof response === 'string') return READ.response.encode(response)
    return READ.response.encode({ ...response, bytes: response.bytes.map(byte => (byte === 0x21 ? 0x22 : byte)) })
  })
  const before = site.store.bytes()
  expect(await fetches(site, seed)).toBe(false)
  expect(site.store.bytes()).toBe(before)
  const [base, image] = seed.images.map(({ digest }) => digest)
  const open = handlers.get(peerService(site.self, OPEN.service))!
  await expect(
    open(seed.self, OPEN.request.encode({ image: image!, bases: [base!], scarce: true }), signal),
  ).rejects.toThrow(/no patch/)
})

test('abandons a patch when the peer sends the same part twice', async () => {
  const [seed, site] = [await host([V1, V2]), await host([V1])]
  const window = READ.response.encode({ size: 10 ** 6, targets: [0, 1], bytes: new Uint8Array() })
  handlers.set(peerService(seed.self, READ.service), () => window)
  await site.store.put((await seed.store.get(seed.images[1]!.index[0]!.digest))!)
  expect(await fetches(site, seed)).toBe(false)
  expect(requests).toEqual([OPEN.service, READ.service, READ.service])
  expect(site.traffic.total().received).toBe(0)
})

test("counts every patch byte against both the sender's and the receiver's rate limits", async () => {
  const counting = () => {
    const take = async (_peer: NodeId, bytes: number) => {
      throttle.taken += Math.min(bytes, 500)
      return Math.min(bytes, 500)
    }
    const throttle = { ...unthrottled, taken: 0, limits: () => true, take }
    return throttle
  }
  const [up, down] = [counting(), counting()]
  const seed = await host([V1, V2], { throttle: { up, down: unthrottled } })
  const site = await host([V1], { throttle: { up: unthrottled, down } })
  expect(await fetches(site, seed)).toBe(true)
  expect([up.taken, down.taken]).toEqual(Array(2).fill(site.traffic.total().received))
})

const SMALL_CHANGE = Buffer.concat([V1, Buffer.from('one more line')])

test.each<[string, Uint8Array, Uint8Array, Partial<PatchContext>]>([
  ['a 0.1 peer', V1, V2, { knowsPatches: () => false }],
  ['incompressible content', noise(400 * KIB, 2), noise(400 * KIB, 3), {}],
  ['a small change on an unconstrained link', V1, SMALL_CHANGE, {}],
])('does not request a patch in the case of %s', async (_, before, after, options) => {
  const [seed, site] = [await host([before, after]), await host([before], options)]
  await fetches(site, seed)
  expect(requests).toEqual([])
})

test('fetches even a small change as a patch when the sender is in another zone', async () => {
  const [seed, site] = [await host([V1, SMALL_CHANGE]), await host([V1], { zone: 'b' })]
  expect(await fetches(site, seed)).toBe(true)
})

test("a host does not offer a patch if it lacks the requester's version of the image", async () => {
  const [seed, site] = [await host([V2]), await host([V1])]
  expect(await fetches(site, seed)).toBe(false)
  expect(requests).toEqual([OPEN.service])
})

test("rejects a peer's patch request when three patch computations are already pending", async () => {
  const seed = await host([1, 2, 3, 4, 5].map(at => text(2 * KIB, at)))
  const open = handlers.get(peerService(seed.self, OPEN.service))!
  const asked = seed.images.slice(1).map(async ({ digest }) => {
    return open(
      nodeNumber(2),
      OPEN.request.encode({ image: digest, bases: [seed.images[0]!.digest], scarce: true }),
      signal,
    )
  })
  const outcomes = (await Promise.allSettled(asked)).map(({ status }) => status)
  expect(outcomes).toEqual(['fulfilled', 'fulfilled', 'fulfilled', 'rejected'])
})
