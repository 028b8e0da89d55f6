import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { describe, expect, test, vi } from 'vitest'
import type { ImageTarget } from '../../../../cli/images/build/container/platforms.ts'
import { readLayout } from '../../../../daemon/host/drivers/container/layout.ts'
import { bestForHost, type Digest, hostPlatform, platformName, sha256 } from '../../../../protocol/index.ts'
import {
  type Descriptor,
  type Files,
  HOST_ARCHITECTURE,
  Layout,
  tarOf,
  writeFiles,
} from '../../../support/containers.ts'
import { lacks } from '../../../support/needs.ts'
import { openImage } from './container-support.ts'
import { sh, workspace } from './support.ts'

vi.mock('undici', () => {
  throw new Error('undici is loaded although no registry is used')
})

async function open(files: Files, suffix = '', target?: ImageTarget) {
  const dir = workspace()
  writeFileSync(join(dir, 'image.tar'), await tarOf(files))
  return openImage(dir, `docker-archive:image.tar${suffix}`, target && { target })
}

async function imagesFor(names: string) {
  const layout = new Layout()
  const images = await Promise.all(names.split(' ').map(name => layout.image([{ name }], {}, `linux/${name}`)))
  const manifestOf = ({ digest }: Descriptor) => JSON.parse(String(layout.blobs.get(digest)))
  return { layout, images, manifestOf, indexed: () => layout.files(layout.index(images)) }
}

const targetOf = (arches: readonly string[], current: readonly Digest[] = []): ImageTarget => ({
  hosts: arches.map((arch, at) => ({ name: `web${at}`, platform: hostPlatform(arch) })),
  currentBlobs: async () => current,
})

const withName = (entry: Descriptor, name: string) => ({ ...entry, annotations: { 'io.containerd.image.name': name } })

describe('platform selection', () => {
  test.each([
    ['amd64/v3 amd64/v2 amd64 arm64/v9 arm64/v8', '', 'amd64 arm64/v8'],
    ['amd64/v3 amd64/v2', '', 'amd64/v2'],
    ['s390x x86_64 aarch64', '', 'x86_64 aarch64'],
    ['amd64 amd64/v2 amd64/v4', 'linux/amd64/v3', 'amd64/v2'],
    ['amd64 arm64', 'linux/arm64/v8', 'arm64'],
    ['amd64 arm64/v8', 'Linux/AArch64,x86_64', 'amd64 arm64/v8'],
    ['arm/v5 arm/v6 arm/v7', 'arm', 'arm/v7'],
    ['arm/v5 arm/v6 arm/v7', 'armel', 'arm/v6'],
    ['arm/v5 arm/v6 arm64', 'arm/v7', 'arm/v6'],
    ['amd64 arm', 'arm/v7', 'arm'],
    ['arm/armv6 arm/armv7', 'arm/7', 'arm/armv7'],
  ])('given the platforms %s and the requested platform "%s", selects %s', async (offered, wanted, kept) => {
    const { indexed } = await imagesFor(offered)
    expect((await open(indexed(), wanted && `?platform=${wanted}`)).platforms.join(' ')).toBe(kept)
  })

  test('never selects a newer CPU variant than the requested one', async () => {
    const { indexed } = await imagesFor('arm/v7 arm64')
    await expect(open(indexed(), '?platform=arm/v6')).rejects.toThrow('no image for linux/arm/v6')
  })

  test("includes the target hosts' platforms by default", async () => {
    const { indexed } = await imagesFor('amd64 arm/v6 arm/v7 arm64 ppc64le s390x')
    const target = targetOf(['x64', 'arm', 'ppc64'])
    expect((await open(indexed(), '', target)).platforms).toEqual(['amd64', 'arm/v7', 'arm64', 'ppc64le'])
    expect((await open(indexed(), '?platform=amd64', target)).platforms).toEqual(['amd64'])
  })

  test('warns about hosts whose architecture the image does not support', async () => {
    const { layout, images } = await imagesFor('arm64')
    expect((await open(layout.files(...images), '', targetOf(['x64', 'arm64', 'x64']))).warnings).toEqual([
      expect.stringMatching(/^web0 and 1 other host are linux\/amd64 .* for linux\/arm64; .* --platform linux\/amd64/),
    ])
  })

  test('skips attestations and artifacts in an image index, whether or not they declare a platform', async () => {
    const { layout, images, manifestOf } = await imagesFor('amd64')
    const [image] = images as [Descriptor]
    const artifact = (type: string) =>
      layout.add(image.mediaType, { ...manifestOf(image), config: layout.add(type, {}) })
    const attestation = {
      ...image,
      ...artifact('a/b'),
      annotations: { 'vnd.docker.reference.type': 'attestation-manifest' },
    }
    const referrer = { ...artifact('c/d'), annotations: { 'io.containerd.manifest.subject': image.digest } }
    const index = layout.index([
      attestation,
      artifact('e/f'),
      layout.add('text/plain', Buffer.from('x')),
      layout.index(images),
    ])
    expect((await open(layout.files(index, referrer))).digests).toEqual((await open(layout.files(image))).digests)
  })

  // The expected digests were produced by fleetctl 0.2 from the same archives.
  test.each([
    ['amd64 arm/v7 arm64/v8', '', '76769a8e940082ac'],
    ['arm64 amd64', '?platform=amd64', '21b299ebb6918204'],
    ['arm/v6 s390x', '', '488baa7e6a190079'],
  ])(
    'builds the same image as fleetctl 0.2 from the platforms %s and the source suffix "%s"',
    async (offered, suffix, digest) => {
      const { indexed } = await imagesFor(offered)
      expect((await open(indexed(), suffix, targetOf(['x64']))).digests[0]?.slice(0, 16)).toBe(digest)
    },
  )

  test('a redeploy keeps the CPU variant that fleetctl 0.2 selected for the app, with a warning', async () => {
    const { indexed } = await imagesFor('amd64/v3 amd64')
    const earlier = await open(indexed(), '?platform=amd64/v3')
    const target = targetOf(['x64'], earlier.digests)
    expect(await open(indexed(), '', target)).toEqual({ ...earlier, warnings: [expect.stringContaining('amd64/v1')] })
    expect((await open(indexed(), '?platform=amd64/v1', target)).platforms).toEqual(['amd64'])
    expect((await open(indexed(), '', targetOf([], [sha256(Buffer.alloc(1))]))).platforms).toEqual(['amd64'])
  })
})

describe('platform selection on a host', () => {
  test.each([
    ['arm', '7', 'arm/v5 arm/v6 arm/v7 arm/v8', 'linux/arm/v7'],
    ['arm', '6', 'arm/v7 arm/v5', 'linux/arm/v5'],
    ['arm', '6', 'arm', 'linux/arm'],
    ['arm', '6', 'arm/v7', undefined],
    ['arm64', undefined, 'amd64 arm/v6 arm/v7', 'linux/arm/v7'],
    ['x64', undefined, '386 amd64/v3', 'linux/amd64/v3'],
  ])('on CPU %s version %s, given the platforms %s, selects %s', (arch, version, offered, taken) => {
    const offers = offered.split(' ').map(name => {
      const [architecture = '', variant] = name.split('/')
      return { platform: { os: 'linux', architecture, variant } }
    })
    const best = bestForHost(offers, hostPlatform(arch, version))
    expect(best && platformName(best.platform)).toBe(taken)
  })

  test('selects the baseline CPU variant even when the image lists a newer variant first', async () => {
    const { layout, images, manifestOf } = await imagesFor(`${HOST_ARCHITECTURE}/v9 ${HOST_ARCHITECTURE}`)
    const slot = workspace()
    await writeFiles(slot, layout.files(layout.index([...images, layout.add('text/plain', Buffer.from('x'))])))
    expect((await readLayout(slot)).config).toContain(manifestOf(images[1]!).config.digest.slice(7))
  })
})

describe('container archives', () => {
  const pathOf = ({ digest }: Descriptor): string => `blobs/${digest.replace(':', '/')}`

  test('skips a platform whose layers are missing, and fails if no platform is complete', async () => {
    const { layout, images, manifestOf, indexed } = await imagesFor('amd64 arm64')
    layout.blobs.delete(manifestOf(images[1]!).layers[0].digest)
    expect((await open(indexed())).platforms).toEqual(['amd64'])
    const { digest } = manifestOf(images[0]!).layers[0]
    layout.blobs.delete(digest)
    await expect(open(indexed())).rejects.toThrow(`${digest} is missing`)
  })

  test.each<[string, (layers: Descriptor[]) => unknown]>([
    ['no layers', () => null],
    ['its layers in the wrong order', layers => layers.toReversed()],
    ['wrong sizes', layers => layers.map(layer => ({ ...layer, size: 1 }))],
  ])('falls back to manifest.json if the OCI manifest has %s', async (_, spoil) => {
    const { layout, manifestOf } = await imagesFor('amd64')
    const image = await layout.image([{ a: '1' }, { b: '2' }])
    const { config, layers } = manifestOf(image)
    const spoiled = layout.add(image.mediaType, { ...manifestOf(image), layers: spoil(layers) })
    const saved = JSON.stringify([{ Config: pathOf(config), RepoTags: null, Layers: layers.map(pathOf) }])
    expect(await open({ ...layout.files(spoiled), 'manifest.json': saved })).toEqual(await open(layout.files(image)))
  })

  test.each([
    [':shop:1', 'arm64'],
    [':docker.io/library/shop:1', 'arm64'],
    [':team/shop:1', 'amd64'],
    [':own', 's390x'],
    [':@1', 'arm64'],
  ])('resolves the name %s to the %s image in both OCI and Docker layouts', async (name, platform) => {
    const { layout, images, manifestOf } = await imagesFor('amd64 arm64 s390x')
    const names = ['example.org/team/shop:1', 'shop:1', 'localhost/own:latest']
    const files = layout.files(...images.map((image, at) => withName(image, names[at]!)))
    const saved = images.map(manifestOf).map(({ config, layers }, at) => ({
      Config: pathOf(config),
      RepoTags: [names[at]],
      Layers: layers.map(pathOf),
    }))
    const { 'index.json': _, ...old } = files
    for (const each of [files, { ...old, 'manifest.json': JSON.stringify(saved) }])
      expect((await open(each, name)).platforms).toEqual([platform])
  })

  test('reads an archive that lists several platforms under each image name', async () => {
    const { layout, images } = await imagesFor('amd64 arm64')
    const files = layout.files(...['a:1', 'a:2'].flatMap(name => images.map(image => withName(image, name))))
    for (const name of ['', ':a:1']) expect((await open(files, name)).platforms).toEqual(['amd64', 'arm64'])
    const first = await open(files, ':a:1?platform=amd64')
    expect((await open(files, ':a:1', targetOf([], first.digests))).digests).toEqual(first.digests)
  })

  test('reads an archive that has several tags and a gzipped layer behind a symlink', async () => {
    const layer = await tarOf({ a: '1' })
    const rootfs = { diff_ids: [`sha256:${sha256(layer)}`] }
    const entry = (tag: string) => ({ Config: './c.json', RepoTags: [tag], Layers: ['./y/layer.tar'] })
    const { digests } = await open({
      './c.json': JSON.stringify({ os: 'linux', architecture: 'amd64', variant: null, rootfs }),
      './x/layer.tar': gzipSync(layer),
      './y': { link: 'x/' },
      './manifest.json': JSON.stringify([entry('a:1'), entry('a:2')]),
    })
    expect(digests.at(-1)).toBe(sha256(layer))
  })

  test.skipIf(lacks('xz', 'bzip2')).each(['xz', 'bzip2'])('reads an archive compressed with %s', async program => {
    const { indexed } = await imagesFor('amd64')
    const dir = workspace()
    writeFileSync(join(dir, 'image'), await tarOf(indexed()))
    sh(dir, `${program} <image >packed; head -c 300 packed >cut`)
    expect(await openImage(dir, 'oci-archive:packed')).toEqual(await open(indexed()))
    await expect(openImage(dir, 'oci-archive:cut')).rejects.toThrow('not a complete tar archive')
  })
})
