import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { Context } from '../../../../cli/context.ts'
import { createBlobStore } from '../../../../cli/images/build/container/blobs.ts'
import { assertAllowed } from '../../../../cli/images/build/container/http.ts'
import { isContainerSource, openContainer } from '../../../../cli/images/build/container/index.ts'
import { PlainLayers } from '../../../../cli/images/build/container/layers.ts'
import { parseReference } from '../../../../cli/images/build/container/reference.ts'
import { sha256 } from '../../../../protocol/index.ts'
import { type Descriptor, type Files, Layout, run, tarOf, writeFiles } from '../../../support/containers.ts'
import { lacks } from '../../../support/needs.ts'

let dir: string
let layout: Layout
let image: Descriptor
const servers: Server[] = []

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'fleetd-container-'))
  await mkdir(join(dir, 'tmp'))
  vi.stubEnv('TMPDIR', join(dir, 'tmp'))
  layout = new Layout()
  image = await layout.image([{ a: '1' }, { b: '2' }, { a: '1' }])
})

afterEach(async () => {
  vi.unstubAllEnvs()
  for (const server of servers.splice(0)) server.close()
  const left = await readdir(join(dir, 'tmp'))
  await rm(dir, { recursive: true })
  expect(left, 'temporary files').toEqual([])
})

async function open(source: string) {
  const env = { HOME: dir, XDG_RUNTIME_DIR: join(dir, 'run'), PATH: join(dir, 'bin') }
  const context = {
    signal: new AbortController().signal,
    json: true,
    terminal: { env, stderr: {} },
  } as unknown as Context
  const content = await openContainer(context, source, dir)
  if (content.kind !== 'oci') throw new Error(`got a ${content.kind}`)
  const bytes = await Promise.all(content.blobs.map(blob => buffer(blob.bytes())))
  await content.close()
  expect(content.blobs.map(({ digest, size }) => [digest, size])).toEqual(
    bytes.map(each => [sha256(each), each.length]),
  )
  const digests = content.blobs.map(({ digest }) => `sha256:${digest}`)
  return { digests, root: JSON.parse(bytes[0]!.toString()), warnings: content.warnings }
}

async function openFiles(files: Files, suffix = '') {
  await writeFile(join(dir, 'image.tar'), await tarOf(files))
  return open(`oci-archive:image.tar${suffix}`)
}

const manifestOf = ({ digest }: Descriptor) => JSON.parse(String(layout.blobs.get(digest)))
const layerOf = (manifest: Descriptor): string => manifestOf(manifest).layers[0].digest

/** Returns a copy of an image whose layers are decompressed and then re-encoded with `encode`. */
function recoded(of: Descriptor, suffix: string, encode: (tar: Buffer) => Buffer): Descriptor {
  const manifest = manifestOf(of)
  const layers = manifest.layers.map(({ digest }: Descriptor) =>
    layout.add(`application/vnd.oci.image.layer.v1.tar${suffix}`, encode(gunzipSync(layout.blobs.get(digest)!))),
  )
  return { ...of, ...layout.add(of.mediaType, { ...manifest, layers }) }
}
const plain = (of: Descriptor): Descriptor => recoded(of, '', tar => tar)

it('distinguishes container sources from file paths', () => {
  const sources = ['oci-archive:a.tar', 'docker-archive:a.tar', 'docker://nginx', './docker', 'fleet://a:1']
  expect(sources.map(isContainerSource)).toEqual([true, true, true, false, false])
})

describe('container archives', () => {
  it('yields the manifest first and each blob once, from a plain or gzipped archive', async () => {
    const { digests } = await openFiles(layout.files(image))
    const { config, layers } = manifestOf(plain(image))
    expect(digests).toEqual([plain(image), config, layers[0], layers[1]].map(({ digest }) => digest))
    await writeFile(join(dir, 'a:b.tgz'), gzipSync(await tarOf(layout.files(image))))
    expect((await open('docker-archive:a:b.tgz')).digests).toEqual(digests)
  })

  it.skipIf(lacks('skopeo'))('reads a docker-archive written by skopeo', async () => {
    await writeFiles(join(dir, 'layout'), layout.files(image))
    await run('skopeo', 'copy', `oci:${dir}/layout`, `docker-archive:${dir}/saved.tar:shop:1`)
    const { root, digests } = await open('docker-archive:saved.tar')
    expect(root.layers[0].digest).toBe(`sha256:${sha256(await tarOf({ a: '1' }))}`)
    expect(root.layers).toHaveLength(3)
    expect((await open('docker-archive:saved.tar:shop:1')).digests).toEqual(digests)
  })

  it('follows the layer symlinks of older docker save archives and verifies the layers', async () => {
    const layer = await tarOf({ a: '1' })
    const diff_ids = Array(2).fill(`sha256:${sha256(layer)}`)
    const files = {
      './c.json': JSON.stringify({ os: 'linux', architecture: 'amd64', rootfs: { diff_ids } }),
      'x/layer.tar': layer,
      'y/layer.tar': { link: '../x/layer.tar' },
      'manifest.json': JSON.stringify([{ Config: 'c.json', RepoTags: null, Layers: ['x/layer.tar', 'y/layer.tar'] }]),
    }
    expect((await openFiles(files)).digests).toHaveLength(3)
    await expect(openFiles({ ...files, 'x/layer.tar': 'other' })).rejects.toThrow(/does not match its diff_id/)
    await expect(openFiles({ ...files, 'y/layer.tar': { link: 'layer.tar' } })).rejects.toThrow(
      /y\/layer.tar.* missing/,
    )
  })

  it('requires an image name when the archive holds several images', async () => {
    const named = (entry: Descriptor, name: string) => ({ ...entry, annotations: { 'io.containerd.image.name': name } })
    const other = await layout.image([{ c: '3' }])
    const files = layout.files(named(image, 'docker.io/library/a:1'), named(other, 'docker.io/library/b:latest'))
    await expect(openFiles(files)).rejects.toThrow(/holds 2 images; to choose an image, write FILE:NAME, .*a:1/)
    expect((await openFiles(files, ':b')).digests[0]).toBe(plain(other).digest)
  })

  it('rejects a missing, truncated, corrupt or non-image archive', async () => {
    await expect(open('oci-archive:none.tar')).rejects.toThrow(`there is no file ${dir}/none.tar`)
    await expect(openFiles({ 'etc/passwd': '' })).rejects.toThrow(/not an image/)
    const whole = await tarOf(layout.files(image))
    for (const bytes of [whole.subarray(0, 1600), gzipSync(whole).subarray(0, 300), Buffer.from('text')]) {
      await writeFile(join(dir, 'cut.tar'), bytes)
      await expect(open('oci-archive:cut.tar')).rejects.toThrow(/not a complete tar archive/)
    }
    layout.blobs.set(layerOf(image), Buffer.from('other'))
    await expect(openFiles(layout.files(image))).rejects.toThrow(
      `${layerOf(image)} is missing from the archive or damaged`,
    )
  })
})

describe('image layers', () => {
  const zstd = (input: Buffer): Buffer => execFileSync('zstd', ['-c'], { input })
  const halves = (encode: (part: Buffer) => Buffer) => (tar: Buffer) =>
    Buffer.concat([encode(tar.subarray(0, 700)), encode(tar.subarray(700))])
  const digestsOf = async (of: Descriptor): Promise<string[]> => (await openFiles(layout.files(of))).digests
  const edited = (changes: object): Descriptor => layout.add(image.mediaType, { ...manifestOf(image), ...changes })

  it('stores layers uncompressed and preserves the image ID and annotations', async () => {
    const { root } = await openFiles(layout.files(edited({ annotations: { a: 'b' } })))
    expect(root).toEqual({ ...manifestOf(plain(image)), config: manifestOf(image).config, annotations: { a: 'b' } })
  })

  it('builds the same image from uncompressed, multi-member gzip and mislabelled layers', async () => {
    const expected = await digestsOf(image)
    expect(await digestsOf(plain(image))).toEqual(expected)
    expect(await digestsOf(recoded(image, '+gzip', halves(gzipSync)))).toEqual(expected)
    expect(await digestsOf(recoded(image, '', gzipSync))).toEqual(expected)
  })

  it.skipIf(lacks('zstd'))('builds the same image from zstd layers and from a zstd archive', async () => {
    const expected = await digestsOf(image)
    expect(await digestsOf(recoded(image, '+zstd', halves(zstd)))).toEqual(expected)
    await writeFile(join(dir, 'image.zst'), zstd(await tarOf(layout.files(image))))
    expect((await open('oci-archive:image.zst')).digests).toEqual(expected)
    await expect(digestsOf(recoded(image, '+zstd', tar => zstd(tar).subarray(0, 40)))).rejects.toThrow(/decompressed/)
  })

  it('rejects layers that are truncated or do not match the image configuration', async () => {
    const cut = recoded(image, '+gzip', tar => gzipSync(tar).subarray(0, 40))
    await expect(digestsOf(cut)).rejects.toThrow(`layer ${layerOf(cut)} cannot be decompressed`)
    const [a, b] = manifestOf(image).layers
    await expect(digestsOf(edited({ layers: [a, b, b] }))).rejects.toThrow(`${b.digest} does not match its diff_id`)
    await expect(digestsOf(edited({ layers: [a, b] }))).rejects.toThrow(/has 2 layers, but its configuration lists 3/)
  })

  it('rejects layers whose total uncompressed size exceeds the limit', async () => {
    const { signal } = new AbortController()
    const store = await createBlobStore(signal)
    const layers = new PlainLayers(store, { signal, maxBytes: 150_000 })
    const unpack = async (tar: Buffer) => layers.tarOf(await store.add([gzipSync(tar)]), `sha256:${sha256(tar)}`)
    expect((await unpack(Buffer.alloc(100_000))).size).toBe(100_000)
    await expect(unpack(Buffer.alloc(100_000, 1)).finally(store.close)).rejects.toThrow(/expand to over 150000/)
  })
})

describe('multi-platform images', () => {
  const indexOf = async (...names: string[]): Promise<Descriptor[]> =>
    Promise.all(names.map(name => layout.image([{ name }], {}, name)))

  it('keeps amd64 and arm64 unless other platforms are requested', async () => {
    const all = await indexOf('linux/amd64', 'linux/arm/v7', 'linux/arm64/v8', 'windows/amd64', 'unknown/unknown')
    const files = layout.files(layout.index(all))
    const { root, digests, warnings } = await openFiles(files)
    expect(root.manifests).toEqual(JSON.parse(JSON.stringify([plain(all[0]!), plain(all[2]!)])))
    expect(digests).toHaveLength(7)
    expect(warnings).toEqual([expect.stringMatching(/kept only linux\/amd64 and linux\/arm64/)])
    expect((await openFiles(files, '?platform=linux/arm/v7')).digests[0]).toBe(plain(all[1]!).digest)
    await expect(openFiles(files, '?platform=s390x')).rejects.toThrow(/no image for linux\/s390x; .* linux\/amd64/)
  })

  it('skips platforms that docker save lists in the index but does not include', async () => {
    const all = await indexOf('linux/amd64', 'linux/arm64')
    layout.blobs.delete(all[0]!.digest)
    expect((await openFiles(layout.files(layout.index(all)))).digests[0]).toBe(plain(all[1]!).digest)
  })

  it('rejects an index without a Linux platform', async () => {
    const index = layout.index(await indexOf('windows/amd64'))
    await expect(openFiles(layout.files(index))).rejects.toThrow(/no image for Linux; .* windows\/amd64/)
  })
})

describe('registry sources', () => {
  type Handler = (request: IncomingMessage, response: ServerResponse) => unknown
  const LOGIN = Buffer.from('ann:s3cret').toString('base64')

  async function serve(handler: Handler): Promise<string> {
    const server = createServer(handler)
    servers.push(server)
    await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  const objects: Handler = (request, response) => {
    const version = request.url!.split('/').at(-1)!
    const bytes = layout.blobs.get(version === '1' ? image.digest : version)
    response.writeHead(bytes === undefined ? 404 : 200).end(bytes ?? '{"errors":[{"message":"unknown\\u001b[2J"}]}')
  }

  const behind =
    (authorization: string, challenge: string, handler: Handler): Handler =>
    (request, response) =>
      request.headers.authorization === authorization
        ? handler(request, response)
        : response.writeHead(401, { 'www-authenticate': challenge }).end()

  async function withTokens(accepts: (request: IncomingMessage) => Promise<boolean> | boolean, handler = objects) {
    const realm = await serve(async (request, response) =>
      (await accepts(request)) ? response.end('{"token":"t"}') : response.writeHead(401).end(),
    )
    return serve(behind('Bearer t', `Bearer realm="http://${realm}/token",service="reg"`, handler))
  }

  it('pulls by tag or digest with an anonymous token', async () => {
    const host = await withTokens(({ url }) => url === '/token?service=reg&scope=repository%3Ateam%2Fshop%3Apull')
    const { digests } = await openFiles(layout.files(image))
    expect((await open(`docker://${host}/team/shop:1`)).digests).toEqual(digests)
    expect((await open(`docker://${host}/team/shop:old@${image.digest}`)).digests).toEqual(digests)
    await expect(open(`docker://${host}/team/shop:2`)).rejects.toThrow(/404 \(unknown \[2J\).*check the image's name/)
  })

  it.each(['.docker/config.json', '.config/containers/auth.json', 'run/containers/auth.json'])(
    'authenticates with the credentials in %s',
    async file => {
      const host = await withTokens(({ headers }) => headers.authorization === `Basic ${LOGIN}`)
      await writeFiles(dir, { [file]: JSON.stringify({ auths: { [`${host}/other`]: { auth: LOGIN } } }) })
      await expect(open(`docker://${host}/shop:1`)).rejects.toThrow(/no credentials are stored.*docker login/)
      await writeFiles(dir, { [file]: JSON.stringify({ auths: { [`https://${host}/v1/`]: { auth: LOGIN } } }) })
      expect((await open(`docker://${host}/shop:1`)).digests[0]).toBe(plain(image).digest)
    },
  )

  it('authenticates with a refresh token from a credential helper', async () => {
    const host = await withTokens(async request => (await text(request)).includes('refresh_token=r'))
    await writeFiles(dir, { '.docker/config.json': '{"credsStore":"fake"}', 'bin/.keep': '' })
    const script = `#!/bin/sh\nread host; [ "$1 $host" = "get ${host}" ] && echo '{"Username":"<token>","Secret":"r"}'`
    await writeFile(join(dir, 'bin/docker-credential-fake'), script, { mode: 0o755 })
    expect((await open(`docker://${host}/shop:1`)).digests[0]).toBe(plain(image).digest)
  })

  async function useHelper(script: string | undefined, config: object = {}): Promise<void> {
    await writeFiles(dir, { '.docker/config.json': JSON.stringify({ credsStore: 'fake', ...config }), 'bin/.keep': '' })
    if (script !== undefined)
      await writeFile(join(dir, 'bin/docker-credential-fake'), `#!/bin/sh\n${script}`, { mode: 0o755 })
  }

  it.each([
    ['echo "gpg: decryption failed: No secret key"; exit 1', /fake failed \(gpg: decryption failed: No secret key\)/],
    ['printf "the session\\033[2J has\\nexpired\\n" >&2; exit 255', /fake failed \(the session \[2J has expired\)/],
    ['exit 3', /fake failed \(exit code 3\)/],
    ['kill -KILL $$', /fake failed \(killed by SIGKILL\)/],
    ['echo \'{"Secret": "s3cret\'', /fake failed \(its answer is not valid\)/],
    ['echo \'{"Secret": "s3cret"}\'; exit 1', /fake failed \(exit code 1\)/],
    [undefined, /fake is not installed, but .*\.docker\/config\.json names it/],
    ['echo credentials not found in native keychain; exit 1', /no credentials are stored.*docker login/],
    ['echo \'{"Username": "", "Secret": ""}\'', /no credentials are stored.*docker login/],
  ])('says why the credential helper %j gave no credentials', async (script, message) => {
    const host = await withTokens(() => false)
    await useHelper(script)
    await expect(open(`docker://${host}/shop:1`)).rejects.toThrow(message)
  })

  it('pulls despite a failing credential helper if the image is public, or other credentials are stored', async () => {
    const anyone = await withTokens(() => true)
    const known = await withTokens(({ headers }) => headers.authorization === `Basic ${LOGIN}`)
    await useHelper('exit 1', { auths: { [known]: { auth: LOGIN } } })
    for (const host of [anyone, known])
      expect((await open(`docker://${host}/shop:1`)).digests[0]).toBe(plain(image).digest)
  })

  it.each([404, 429])(
    "adds the credential helper's failure to a %i that a login might have prevented",
    async status => {
      const host = await withTokens(
        () => true,
        (_, response) => response.writeHead(status, { 'retry-after': '3600' }).end(),
      )
      await useHelper('echo the keyring is locked; exit 1')
      await expect(open(`docker://${host}/shop:1`)).rejects.toThrow('the keyring is locked')
    },
  )

  it('says so if the credentials file cannot be read', async () => {
    const host = await withTokens(() => false)
    await mkdir(join(dir, '.docker/config.json'), { recursive: true })
    await expect(open(`docker://${host}/shop:1`)).rejects.toThrow(/config\.json cannot be read \(EISDIR\)/)
  })

  it('does not forward credentials on a redirect to another server', async () => {
    const seen = new Set<string | undefined>()
    const storage = await serve((request, response) => {
      seen.add(request.headers.authorization)
      objects(request, response)
    })
    const redirect: Handler = ({ url }, response) =>
      response.writeHead(307, { location: `http://${storage}${url}` }).end()
    const host = await serve(behind(`Basic ${LOGIN}`, 'Basic realm="r"', redirect))
    await writeFiles(dir, { '.docker/config.json': JSON.stringify({ auths: { [host]: { auth: LOGIN } } }) })
    expect((await open(`docker://${host}/shop:1`)).digests[0]).toBe(plain(image).digest)
    expect([...seen]).toEqual([undefined])
  })

  it('fails on a digest mismatch or a redirect loop', async () => {
    const host = await serve(objects)
    const layer = layerOf(image)
    layout.blobs.set(layer, Buffer.alloc(layout.blobs.get(layer)!.length))
    await expect(open(`docker://${host}/shop:1`)).rejects.toThrow(`${layer} does not match its digest`)
    layout.blobs.set(layer, Buffer.alloc(100_000))
    await expect(open(`docker://${host}/shop:1`)).rejects.toThrow(/larger than the expected/)
    layout.blobs.set(image.digest, Buffer.from('{}'))
    await expect(open(`docker://${host}/shop@${image.digest}`)).rejects.toThrow(/does not match its digest/)
    const loop = await serve(({ url }, response) => response.writeHead(302, { location: url }).end())
    await expect(open(`docker://${loop}/shop:1`)).rejects.toThrow(/redirects more than/)
  })

  it('keeps passwords out of error messages', async () => {
    const host = await withTokens(() => false)
    await writeFiles(dir, { '.docker/config.json': '{"auths": s3cret' })
    for (const source of [`docker://ann:s3cret@${host}/shop:1`, `docker://${host}/shop:1`]) {
      const error = await open(source).catch((error: Error) => error.message)
      expect(error).toMatch(/credentials/)
      expect(error).not.toContain('s3cret')
    }
  })

  it('allows plain HTTP only on loopback', () => {
    const [local, remote] = [new URL('http://127.0.0.1:1'), new URL('https://registry.invalid')]
    expect(() => assertAllowed(new URL('http://registry.invalid'), local)).toThrow(/not HTTPS/)
    expect(() => assertAllowed(local, remote)).toThrow(/on this machine/)
    expect(() => assertAllowed(remote, local)).not.toThrow()
  })

  it.each([
    ['nginx', 'docker.io library/nginx latest'],
    ['team/shop:1.2', 'docker.io team/shop 1.2'],
    ['index.docker.io/nginx:1', 'docker.io library/nginx 1'],
    ['localhost/shop', 'localhost shop latest'],
    ['[::1]:5000/a/b:c', '[::1]:5000 a/b c'],
  ])('parses the image reference %s', (name, parts) =>
    expect(Object.values(parseReference(name)).join(' ')).toBe(parts),
  )

  it.each(['', 'Shop', 'a.b/../c', 'shop@sha256:12', 'a.b:99999/c'])('rejects the image reference "%s"', name =>
    expect(() => parseReference(name)).toThrow(/expected docker:/),
  )
})
