import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Context, createContext } from '../../cli/context.ts'
import { type Content, measure, measureStored, missingBytes, openSource, upload } from '../../cli/images/build/index.ts'
import { type Built, type Manifest, sha256 } from '../../protocol/index.ts'
import { sh, signal, workspace } from '../cli/images/build/support.ts'
import { noise } from '../rollout/images/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { manifestOf } from '../support/manifest.ts'
import { lacks } from '../support/needs.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

let box: Sandbox
let first: Daemon
let second: Daemon
let registry: string
let context: Context
beforeAll(async () => {
  box = await sandbox()
  registry = `127.0.0.1:${await freePort()}`
  const layers = { app: { driver: 'process', command: ['sleep', '600'] } }
  ;[first, second] = (await box.fleet(2, index => ({
    layers,
    flags: index === 0 ? ['--quota', '32MiB'] : ['--oci', registry],
  }))) as [Daemon, Daemon]
  context = createContext({ api: `unix:${first.socket}`, format: 'json', color: false }, process, signal)
})
afterAll(() => box?.close())

const build = (path: string, version: string): string[] => ['image', 'build', path, '--name', 'a', '--version', version]
const manifestFor = (fields: Partial<Manifest>): Manifest => manifestOf([], fields)

test('an image upload sends only missing chunks, and gives the same digest as a build by the daemon', async () => {
  const dir = workspace('head -c 9000000 /dev/urandom > big; echo key > key; chmod 600 key')
  const built = await first.json<Built>(...build(dir, 'v1'))
  expect(built.newChunks).toBe(built.chunks)
  expect(await first.json('image', 'verify', 'a:v1')).toMatchObject({ missing: 0, damaged: [] })
  const body = { path: dir, name: 'a', version: 'v1', kind: 'tree' } as const
  expect(await context.client.stream('POST /v1/images/build', { body }, () => undefined)).toMatchObject({
    digest: built.digest,
  })
  sh(dir, 'echo more > more')
  const measured = await measure(context, await openSource(dir, {}, signal))
  expect(await missingBytes(context, measured)).toSatisfy(bytes => bytes > 0 && bytes < 600_000)
  await upload(context, measured, manifestFor(measured.fields))
  expect(await missingBytes(context, measured)).toBe(0)
})

test('image build warns about a dropped setuid bit and a reused name:version, even without a terminal', async () => {
  const dir = workspace()
  const empty = await first.ctl(...build(dir, 'twice'))
  expect(empty).toMatchObject({ code: 0, stderr: '' })
  expect(await first.ctl(...build(dir, 'twice'))).toEqual(empty)
  sh(dir, 'touch su; chmod 4755 su')
  const { code, stderr } = await first.ctl(...build(dir, 'twice'))
  expect(code).toBe(0)
  expect(stderr).toContain('warning: "su": an image does not keep the setuid bit\n')
  expect(stderr).toContain(`warning: a:twice is now ambiguous: it also names ${empty.stdout.slice(0, 12)};`)
})

test.skipIf(lacks('xz', 'zstd', 'zip'))(
  'image build gives a directory and its xz, zstd and zip archives the same digest',
  async () => {
    const dir = workspace(
      'mkdir app; seq 9999 > app/n; cd app; tar cJf ../x .; tar --zstd -cf ../z .; zip -q ../p.zip n',
    )
    const { digest } = await first.json<Built>(...build(join(dir, 'app'), 'packed'))
    for (const file of ['x', 'z', 'p.zip'])
      expect(await first.json(...build(join(dir, file), 'packed'), '--kind', 'tree')).toMatchObject({ digest })
  },
)

test('rejects an image that exceeds the quota without evicting other images', async () => {
  const before = await first.json('image', 'list')
  const { code, stderr } = await first.ctl(...build(workspace('head -c 40000000 /dev/urandom > big'), 'huge'))
  expect(code).toBe(1)
  expect(stderr).toMatch(/no room for 38.1 MiB of new chunks: .* quota of 32.0 MiB/)
  expect(await first.json('image', 'list')).toEqual(before)
})

test('an upload fails and names the file if a file changes after it was scanned', async () => {
  const dir = workspace('echo one > file')
  const measured = await measure(context, await openSource(dir, {}, signal))
  sh(dir, 'echo other > file')
  await expect(upload(context, measured, manifestFor({ ...measured.fields, name: 'moved' }))).rejects.toThrow(
    '/file" changed while',
  )
  expect((await first.ctl('image', 'inspect', 'moved:v1')).code).toBe(1)
})

test('uploads a blob only once when two container images share it', async () => {
  const contentOf = (...seeds: number[]): Content => ({
    kind: 'oci',
    warnings: [],
    close: async () => undefined,
    blobs: seeds.map(seed => {
      const data = noise(300_000, seed)
      return {
        digest: sha256(data),
        size: data.byteLength,
        async *bytes() {
          yield data
        },
      }
    }),
  })
  for (const [seeds, missing] of [[[1, 2], 600_000] as const, [[2, 3, 1], 300_000] as const]) {
    const measured = await measure(context, contentOf(...seeds))
    expect(await missingBytes(context, measured)).toBe(missing)
    await upload(context, measured, manifestFor(measured.fields))
  }
})

/** Pushes an image of one layer to the second daemon's registry. */
async function push(repository: string, layer: Buffer): Promise<void> {
  const blob = async (mediaType: string, body: Buffer) => {
    const digest = `sha256:${sha256(body)}`
    const url = `http://${registry}/v2/${repository}/blobs/uploads/?digest=${digest}`
    expect((await fetch(url, { method: 'POST', body })).status).toBe(201)
    return { mediaType, digest, size: body.byteLength }
  }
  const mediaType = 'application/vnd.oci.image.manifest.v1+json'
  const config = await blob('application/vnd.oci.image.config.v1+json', Buffer.from('{}'))
  const layers = [await blob('application/vnd.oci.image.layer.v1.tar', layer)]
  const body = JSON.stringify({ schemaVersion: 2, mediaType, config, layers })
  const request = { method: 'PUT', headers: { 'content-type': mediaType }, body }
  expect((await fetch(`http://${registry}/v2/${repository}/manifests/v1`, request)).status).toBe(201)
}

test('builds a new image from the content of an image that was pushed to another member', async () => {
  await push('team/base', noise(500_000, 7))
  await eventually('the tag to arrive', () => measureStored(context, 'team/base:v1').then(Boolean, () => false))
  const measured = await measureStored(context, 'team/base:v1')
  const { digest } = await upload(context, measured, manifestFor({ ...measured.fields, name: 'reused' }))
  expect(await first.json('image', 'verify', digest)).toMatchObject({ missing: 0, damaged: [] })
  await expect(upload(context, measured, manifestFor({}))).rejects.toThrow('does not describe the content')
})

test('an image that was pushed to another member rolls out once it is signed', async () => {
  const layer = noise(100_000, 8)
  await push('team/shop', layer)
  const start = ['rollout', 'start', '--layer', 'app', '--image', 'team/shop:v1', '--min-healthy', '100ms']
  expect((await second.ctl(...start)).stderr).toContain('not signed')
  await eventually('the tag to arrive', async () => (await first.ctl('image', 'sign', 'team/shop:v1')).code === 0)
  expect(await first.ctl(...start)).toMatchObject({ code: 0 })
  const [unpacked] = sh(first.dir, `find . -name ${sha256(layer)}`).split('\n')
  expect(readFileSync(join(first.dir, unpacked!)).equals(layer)).toBe(true)
})
