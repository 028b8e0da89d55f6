import { mkdir, mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { createApi } from '../../../daemon/api/http/index.ts'
import type { ImageDiff } from '../../../protocol/api/index.ts'
import { type Digest, FleetError } from '../../../protocol/index.ts'
import type { Fake } from '../../daemon/api/http/fake/index.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
let shop: string
beforeAll(async () => {
  ctl = await bench()
  shop = join(ctl.dir, 'shop')
  await mkdir(shop)
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

const build = (...more: string[]): readonly string[] => [
  'image',
  'build',
  shop,
  '--name',
  'shop',
  '--version',
  'v1',
  ...more,
]

test("build prints the digest and signs the image with the publisher's key", async () => {
  const provenance = join(ctl.dir, 'provenance.json')
  await writeFile(provenance, JSON.stringify({ appRevision: 'abc', dependencies: { zod: '4' } }))
  const { code, stdout, stderr } = await ctl.run(build('--label', 'team=a', '--provenance', provenance))
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
  expect(stdout).toMatch(/^[0-9a-f]{64}\n$/)
  const image = fake.images.get(stdout.trim() as Digest)!
  expect(image).toMatchObject({ name: 'shop', version: 'v1', kind: 'tree', endorsed: true })
  expect(image.endorsers).toEqual(fake.authority!.policy.publishers)
  expect(image.manifest).toMatchObject({
    labels: { team: 'a' },
    provenance: { appRevision: 'abc', dependencies: { zod: '4' } },
  })
})

test("build --format json prints the image's name, version, size and chunk counts", async () => {
  const built = await ctl.json(...build())
  expect(built).toMatchObject({ name: 'shop', version: 'v1', size: 4096, chunks: 3, newChunks: 2 })
})

test('a single file becomes an image of kind "file"', async () => {
  const file = join(ctl.dir, 'disk.img')
  await writeFile(file, 'x')
  const { digest } = await ctl.json<{ digest: Digest }>('image', 'build', file, '--name', 'disk', '--version', '1')
  expect(fake.images.get(digest)!.kind).toBe('file')
})

test('build does not store an image if the key is not a publisher key or the input is invalid', async () => {
  const other = join(ctl.dir, 'other.key')
  await ctl.run(['key', 'new', '--key', other])
  const stranger = await ctl.run([...build(), '--key', other])
  expect(stranger.code).toBe(5)
  expect(stranger.stderr).toContain('is not a publisher of this fleet')
  const nothing = await ctl.run(['image', 'build', join(ctl.dir, 'nothing'), '--name', 'a', '--version', '1'])
  expect(nothing.code).toBe(2)
  await writeFile(join(ctl.dir, 'bad.json'), '{"colour":"red"}')
  expect((await ctl.run(build('--provenance', join(ctl.dir, 'bad.json')))).code).toBe(2)
  expect(fake.images.size).toBe(0)
  fake.failNext = new FleetError('no-space', 'the disk is full')
  expect(await ctl.run(['--format', 'text', 'info'])).toMatchObject({ code: 1 })
})

test('build does not sign the image if an old daemon and fleetctl see different source files', async () => {
  const other = await mkdtemp(join(ctl.dir, 'other-'))
  await writeFile(join(other, 'index.html'), 'other')
  const buildThere = fake.handlers['POST /v1/images/build']
  fake.handlers['POST /v1/images/build'] = ({ body }, ...rest) =>
    buildThere({ body: { ...body, path: other } }, ...rest)
  const { code, stderr } = await ctl.run(build())
  expect(code).toBe(5)
  expect(stderr).toContain('the daemon and fleetctl saw different content')
  expect([...fake.images.values()].map(image => image.endorsed)).toEqual([false])
})

test('build fails over TCP if the daemon does not support uploads', async () => {
  const api = createApi({ handlers: fake.handlers, log: pino({ level: 'silent' }) })
  try {
    const { code, stderr } = await ctl.run(['--api', await api.listen('127.0.0.1:0'), ...build()])
    expect(code).toBe(5)
    expect(stderr).toMatch(/too old to accept uploads; upgrade fleetd/)
    expect(fake.images.size).toBe(0)
  } finally {
    await api.close()
  }
})

test('list and inspect show an image as text and as JSON', async () => {
  expect((await ctl.run(['image', 'list'])).stdout).toContain('no images yet')
  await ctl.json(...build())
  const rows = (await ctl.run(['image', 'list', '--wide'])).stdout.trimEnd().split('\n')
  expect(rows[1]!.split(/ {2,}/)).toEqual([
    'shop:v1',
    expect.any(String),
    'tree',
    '4.0 KiB',
    '3',
    'whole',
    '-',
    '-',
    'yes',
  ])
  expect(await ctl.json('image', 'list')).toMatchObject({ images: [{ name: 'shop' }] })
  expect(await ctl.json('image', 'inspect', 'shop:v1')).toMatchObject({ endorsed: true, manifest: { format: 1 } })
  expect((await ctl.run(['image', 'inspect', 'shop:v1'])).stdout).toMatch(/^image +shop:v1\n/)
  const missing = await ctl.run(['image', 'inspect', 'shop:v9'])
  expect(missing).toMatchObject({
    code: 1,
    stderr: 'fleetctl: image inspect: no image shop:v9; see: fleetctl image list\n',
  })
})

test('diff lists the changed files and the download size', async () => {
  for (const version of ['v1', 'v2']) await ctl.json('image', 'build', shop, '--name', 'shop', '--version', version)
  const { code, stdout } = await ctl.run(['image', 'diff', 'shop:v1', 'shop:v2'])
  expect(code).toBe(0)
  expect(stdout).toMatch(
    /^shop:v1 \(\w+\) to shop:v2 \(\w+\): 1 path changed\n {2}content {2}lib\/prices.js\nA host .* is missing 2.0 KiB in 1 chunk.\n.* downloads about 300 B.\n$/,
  )
  expect(await ctl.json('image', 'diff', 'shop:v1', 'shop:v2')).toMatchObject({ from: { version: 'v1' }, total: 1 })
})

test.each([
  ['a daemon that makes no estimate', undefined, /much smaller. For an estimate, upgrade the daemon.\n$/],
  ['an incomplete image', null, /much smaller. For an estimate, repair both images/],
  [
    'a change that a fast link does not patch',
    { bytes: 300, fastLink: { minBytes: 900, maxBytes: 2048 } },
    /about 300 B if the source is in another zone or a download limit is set.\nWithin a zone .* downloads 900 B to 2.0 KiB.\n$/,
  ],
])('diff explains its download estimate for %s', async (_, transfer, expected) => {
  const { digest, name, version } = await ctl.json<ImageDiff['to']>(...build())
  const image = { digest, name, version }
  const diff = { from: image, to: image, changes: [], total: 0, lacking: { chunks: 1, bytes: 2048 } }
  fake.handlers['GET /v1/images/:ref/diff'] = () => (transfer === undefined ? diff : { ...diff, transfer })
  const { code, stdout } = await ctl.run(['image', 'diff', 'shop:v1', 'shop:v1'])
  expect(code).toBe(0)
  expect(stdout).toContain('is missing 2.0 KiB in 1 chunk')
  expect(stdout).toMatch(expected)
})

test('fetch prints progress as JSON lines until the download is complete', async () => {
  await ctl.json(...build())
  const { code, stdout } = await ctl.run(['--format', 'json', 'image', 'fetch', 'shop:v1'])
  expect(code).toBe(0)
  const lines = stdout
    .trimEnd()
    .split('\n')
    .map(line => JSON.parse(line) as Record<string, unknown>)
  expect(lines.map(line => line.done)).toEqual([1024, 4096])
  expect(Object.keys(lines[0]!).sort()).toEqual(['done', 'etaSeconds', 'peers', 'rate', 'reused', 'total'])
  expect((await ctl.run(['image', 'fetch', 'shop:v1'])).stdout).toMatch(/^shop:v1: 4\.0 KiB fetched and verified/)
})

test('fetch prints the error and exits with 1 when it fails midway', async () => {
  await ctl.json(...build())
  let shown = (): void => undefined
  const wasShown = new Promise<void>(done => {
    shown = done
  })
  fake.handlers['POST /v1/images/:ref/fetch'] = async (_request, progress) => {
    await progress({ done: 1, total: 2, reused: 0, rate: 1, etaSeconds: null, peers: 1 })
    await wasShown
    throw new FleetError('corrupt', 'every peer sent bad bytes')
  }
  const { code, stderr } = await ctl.run(['image', 'fetch', 'shop:v1', '--format', 'json'], { onStdout: shown })
  expect(code).toBe(1)
  expect(JSON.parse(stderr)).toEqual({ error: { code: 'corrupt', message: 'every peer sent bad bytes' } })
})

test('export writes a bundle atomically to a file, or to standard output', async () => {
  await ctl.json(...build())
  const file = join(ctl.dir, 'out', 'shop.bundle')
  await mkdir(join(ctl.dir, 'out'))
  const { stdout } = await ctl.run(['image', 'export', 'shop:v1', '--since', 'shop:v0', '--with-plan', '-o', file])
  expect(stdout).toBe(`${file}: 41 B\n`)
  expect(await readFile(file, 'utf8')).toBe('bundle of shop:v1 since shop:v0 with plan')
  const piped = await ctl.run(['image', 'export', 'shop:v1', '--output', '-'])
  expect(piped).toMatchObject({ code: 0, stdout: 'bundle of shop:v1 since ever' })
  const nowhere = await ctl.run(['image', 'export', 'shop:v1', '-o', join(ctl.dir, 'nowhere', 'x')])
  expect(nowhere).toMatchObject({ code: 2, stderr: expect.stringContaining('cannot write') })

  fake.handlers['GET /v1/images/:ref/bundle'] = async () => ({
    name: 'shop.bundle',
    size: 100,
    async send(write) {
      await write(Buffer.alloc(40))
      await new Promise(done => setImmediate(done)) // lets the write flush
      throw new FleetError('corrupt', 'a chunk is damaged')
    },
  })
  const cut = await ctl.run(['image', 'export', 'shop:v1', '-o', join(ctl.dir, 'out', 'other')])
  expect(cut).toMatchObject({ code: 8, stderr: expect.stringMatching(/stopped after \d+ of 100 bytes/) })
  expect(await readdir(join(ctl.dir, 'out'))).toEqual(['shop.bundle'])
  expect((await ctl.run(['image', 'export', 'shop:v1'])).code).toBe(2)
})

test('import reports the imported image and the plans in the bundle', async () => {
  const file = join(ctl.dir, 'shop.bundle')
  expect(await ctl.json('image', 'import', file)).toMatchObject({ name: 'shop', newChunks: 2, policies: 1 })
  expect((await ctl.run(['image', 'import', file])).stdout).toBe(
    `shop:v1 imported and verified: 4.0 KiB in 3 chunks, 2 of them new
imported 1 newer policy version
generation 3 of group web was started
generation 1 of group db was not started: it is for another group
`,
  )
  expect((await ctl.run(['image', 'import', file], { isStderrTty: true })).stderr).toContain(
    'fleetctl rollout status --group web --watch',
  )
  fake.failNext = new FleetError('corrupt', 'the bundle is cut short')
  expect(await ctl.run(['image', 'import', file])).toMatchObject({
    code: 1,
    stderr: 'fleetctl: image import: the bundle is cut short\n',
  })
})

test('verify exits with 1 when a chunk is damaged', async () => {
  const { digest } = await ctl.json<{ digest: Digest }>(...build())
  expect((await ctl.run(['image', 'verify', 'shop:v1'])).code).toBe(0)
  fake.damaged = [digest]
  const bad = await ctl.run(['image', 'verify', 'shop:v1'])
  expect(bad.code).toBe(1)
  expect((await ctl.run(['image', 'verify', '--repair', 'shop:v1'])).stdout).toContain('repaired 1 from peers')
  expect(bad.stderr).toMatch(/1 of 3 chunks are damaged \([0-9a-f]{12}\) and 0 are missing/)
})

test('image peers lists the peers that served an image and marks the banned ones', async () => {
  await ctl.json(...build())
  expect(await ctl.json('image', 'peers', 'shop:v1')).toMatchObject({
    peers: [{ name: 'beta', bytes: 3072 }, { banned: true }],
  })
  expect((await ctl.run(['image', 'peers', 'shop:v1'])).stdout).toMatch(/liar .*sent bad bytes/)
})

test('image replicate overrides the previous number of copies, even one signed with a future timestamp', async () => {
  const { digest } = await ctl.json<{ digest: Digest }>(...build())
  expect(await ctl.run(['image', 'replicate', 'shop:v1'])).toMatchObject({
    code: 0,
    stdout: 'shop:v1 is kept by alpha, beta, gamma\n',
  })
  const first = fake.copiesOrder!
  expect(first.body).toEqual({ image: digest, name: 'shop', version: 'v1', copies: 3 })
  expect((await ctl.run(['image', 'list'])).stdout).toContain(' 3 of 3 ')
  expect((await ctl.run(['image', 'peers', 'shop:v1'])).stdout).toContain('3 of 3 copies: alpha (zone z), beta')
  // Simulate an earlier `image replicate` order that was signed on a machine whose clock is a year ahead.
  fake.copiesOrder = { ...first, clock: (first.clock + 31_536_000_000) as typeof first.clock }
  const none = await ctl.run(['image', 'replicate', 'shop:v1', '--copies', '0'])
  expect(none.stdout).toBe('shop:v1 is no longer replicated; any host may remove it when space is needed\n')
  expect(fake.copiesOrder!.clock).toBe(first.clock + 31_536_000_001)
  expect(await ctl.run(['image', 'replicate', 'shop:v1', '--copies', '65'])).toMatchObject({ code: 2 })
})

test('a pinned image is listed as pinned and cannot be removed until it is unpinned', async () => {
  await ctl.json(...build())
  expect(await ctl.json('image', 'pin', 'shop:v1')).toMatchObject({ name: 'shop', version: 'v1', pinned: true })
  expect((await ctl.run(['image', 'list'])).stdout).toMatch(/ pinned /)
  const refused = await ctl.run(['image', 'rm', 'shop:v1'])
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringContaining('it is pinned') })
  expect((await ctl.run(['image', 'unpin', 'shop:v1'])).stdout).toBe(
    'shop:v1 is unpinned, and may be removed when space is needed\n',
  )
  expect(await ctl.json('image', 'rm', 'shop:v1')).toMatchObject({ name: 'shop', bytes: 4096 })
  expect((await ctl.run(['image', 'rm', 'shop:v1'])).code).toBe(1)
})

test('gc reports removed images and store usage, and --dry-run removes nothing', async () => {
  await ctl.json(...build())
  expect(await ctl.json('image', 'gc')).toMatchObject({ images: [], bytes: 0, quota: 2 ** 30 })
  const dry = await ctl.run(['image', 'gc', '--all', '--dry-run'])
  expect(dry.stdout.split('\n')).toEqual([
    'would remove shop:v1',
    '3 chunks, 4.0 KiB would be freed',
    'the store uses 8.0 KiB of 1.0 GiB; the disk has 2.0 GiB free, of which 256 MiB is reserved',
    '',
  ])
  expect(fake.images.size).toBe(1)
  expect((await ctl.run(['image', 'gc', '--all'])).stdout).toContain('removed shop:v1\n')
  expect(fake.images.size).toBe(0)
})

test('export detects a truncated bundle of unknown size and leaves no file', async () => {
  let breaks = false
  fake.handlers['GET /v1/images/:ref/bundle'] = async ({ query }) => ({
    name: 'shop.bundle',
    size: undefined,
    async send(write) {
      await write(Buffer.from(`format ${query.format}`))
      await new Promise(done => setImmediate(done))
      if (breaks) throw new FleetError('corrupt', 'a chunk is damaged')
    },
  })
  const file = join(ctl.dir, 'unsized.bundle')
  expect(await ctl.json('image', 'export', 'shop:v1', '-o', file)).toEqual({ file, size: 'format auto'.length })
  expect((await ctl.run(['image', 'export', 'shop:v1', '--bundle-format', '1', '-o', '-'])).stdout).toBe('format 1')
  breaks = true
  const cut = await ctl.run(['image', 'export', 'shop:v1', '-o', join(ctl.dir, 'broken.bundle')])
  expect(cut).toMatchObject({ code: 8, stderr: expect.stringMatching(/stopped after \d+ bytes/) })
  expect((await readdir(ctl.dir)).filter(name => name.startsWith('broken'))).toEqual([])
})

test('import does not claim to have started a rollout that had already ended', async () => {
  const original = fake.handlers['POST /v1/images/import']
  fake.handlers['POST /v1/images/import'] = async (...args) => ({
    ...(await original(...args)),
    plans: [{ group: 'web', generation: 2, started: true, reason: '', repeated: true }],
  })
  const { stdout } = await ctl.run(['image', 'import', join(ctl.dir, 'shop.bundle')])
  fake.handlers['POST /v1/images/import'] = original
  expect(stdout).toContain('generation 2 of group web was already on this host, and its rollout has ended')
})
