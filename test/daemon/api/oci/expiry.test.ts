import { afterEach, describe, expect, test } from 'vitest'
import { expiredOf, type HeldManifest, INDEX_GRACE_MS } from '../../../../daemon/api/oci/expired.ts'
import { type InUseDeps, imagesInUse } from '../../../../daemon/api/oci/in-use.ts'
import { type Digest, millis } from '../../../../protocol/index.ts'
import { genesis } from '../../../../rollout/index.ts'
import { eventually } from '../../../support/wait.ts'
import { ask, pushImage, type RegistryWorld, registryWorld, testImage } from './support.ts'

describe('manifest expiry', () => {
  type More = Partial<HeldManifest> & { lists?: string[]; subject?: string }
  const held = (name: string, at: number, { lists = [], subject, ...more }: More = {}): HeldManifest => ({
    pushed: { manifest: name as Digest, image: name as Digest, subject: (subject ?? null) as Digest | null },
    at: millis(at),
    isNeeded: false,
    cameByDigest: false,
    content: [name, ...lists] as Digest[],
    ...more,
  })
  const expired = (all: HeldManifest[], keep: number, now = 10): string[] =>
    expiredOf(all, keep, now).map(({ pushed }) => pushed.manifest)
  const byDigest = { cameByDigest: true }

  test('expires the oldest unused manifests first', () => {
    const all = [held('used', 1, { isNeeded: true }), held('c', 4), held('a', 2), held('b', 3)]
    expect([0, 1, 3].map(keep => expired(all, keep))).toEqual([['c', 'a', 'b'], ['a', 'b'], []])
  })

  test('expiring an image index removes its signatures and any manifests not shared with another index', () => {
    const all = [
      ...[held('shared', 1, byDigest), held('arm', 1, byDigest), held('old', 2, { lists: ['shared', 'arm'] })],
      held('new', 3, { lists: ['shared'] }),
      held('old.sig', 4, { ...byDigest, subject: 'old' }),
      held('shared.sig', 5, { ...byDigest, subject: 'shared' }),
    ]
    expect(expired(all, 1)).toEqual(['arm', 'old', 'old.sig'])
    expect(expired(all, 2)).toEqual([])
  })

  test('keeps an unreferenced platform manifest for a grace period, or until an index in use is fetched', () => {
    const waiting = held('amd64', 0, byDigest)
    expect(expired([waiting], 0, INDEX_GRACE_MS - 1)).toEqual([])
    expect(expired([waiting], 0, INDEX_GRACE_MS)).toEqual(['amd64'])
    expect(expired([waiting, held('index', 1, { isNeeded: true, content: undefined })], 0, INDEX_GRACE_MS)).toEqual([])
  })

  test('keeps the newest OCI index even if its "subject" is one of the manifests that it lists', () => {
    expect(expired([held('a', 1), held('index', 2, { lists: ['a'], subject: 'a' })], 1)).toEqual([])
  })
})

test('treats an image as in use if a member, ledger, plan, replication request, pin or release refers to it', async () => {
  const plan = { group: 'away', image: 'planned', previous: 'previous', lineage: [{ image: 'earlier' }] }
  const reasons: Record<string, string[]> = { pinned: ['copy', 'pinned'], replica: ['copy'] }
  const release = { release: {}, index: 'index of source' }
  const deps = {
    cluster: { members: () => ({ members: () => [{ group: 'web', layers: [{ digest: 'running' }] }] }) },
    images: {
      images: { get: (image: string) => ({ manifest: { index: `index of ${image}` } }) },
      retention: { whyKept: () => (image: string) => reasons[image] ?? [] },
      copyOrders: {
        all: () => [{ body: { image: 'ordered', copies: 2 } }, { body: { image: 'withdrawn', copies: 0 } }],
      },
    },
    rollouts: {
      appPeers: { manifest: async (image: string) => (image === 'running' ? release : undefined) },
      plans: { newest: () => [{ body: plan }] },
      groups: { known: (group: string) => ({ ...genesis(group, []), targets: { app: `${group} target` } }) },
    },
  } as unknown as InUseDeps
  const used = ['running', 'web target', 'away target', 'planned', 'previous', 'earlier', 'ordered', 'pinned']
  const { signal } = new AbortController()
  const all = [...used, 'source', 'replica', 'withdrawn', 'other'] as Digest[]
  expect(all.filter((await imagesInUse(deps, signal))!)).toEqual([...used, 'source'])
  expect(await imagesInUse({ ...deps, cluster: { members: () => undefined } }, signal)).toBeUndefined()
})

describe('a registry that keeps one untagged image', () => {
  let world: RegistryWorld
  afterEach(() => world.close())

  test("resets an image's age when it is tagged again", async () => {
    world = await registryWorld(1, { expiry: { keep: 1, inUse: async () => () => false } })
    const [node, image] = [world.nodes[0]!, testImage([10])]
    await pushImage(node, 'shop', 'v1', image)
    const { at } = node.pushes.resolve('shop', image.digest)!.body
    await pushImage(node, 'shop', 'latest', image)
    expect(node.pushes.resolve('shop', image.digest)!.body.at).toBeGreaterThan(at)
  })

  test('expires only old, untagged, unused images pushed to this node', async () => {
    const used = new Set<Digest>()
    world = await registryWorld(2, { copies: false, expiry: { keep: 1, inUse: async () => image => used.has(image) } })
    const [here, there] = world.nodes
    const [foreign, release, running, again, dropped, newest] = Array.from({ length: 6 }, () => testImage([10]))
    await pushImage(there!, 'shop', 'latest', foreign!)
    await eventually('the push to arrive', () => here!.pushes.resolve('shop', 'latest') !== undefined)
    await pushImage(here!, 'shop', 'v1', release!)
    await pushImage(here!, 'shop', 'latest', running!)
    used.add(here!.pushes.resolve('shop', 'latest')!.body.pushed.image)
    for (const image of [again, dropped, again, newest]) await pushImage(here!, 'shop', 'latest', image!)
    const statusOf = async ({ digest }: { digest: string }) =>
      (await ask(here!, 'GET', `/v2/shop/manifests/${digest}`)).status
    await eventually('the oldest image to expire', async () => (await statusOf(dropped!)) === 404)
    for (const image of [foreign, release, running, again, newest]) expect(await statusOf(image!)).toBe(200)
  })
})
