import { randomBytes } from 'node:crypto'
import { readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Imported } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { rotChunk, storedChunks } from '../support/store.ts'
import { eventually } from '../support/wait.ts'

const SIZE = 6 * 2 ** 20

let box: Sandbox
let origin: Daemon
let site: Daemon
let neighbour: Daemon
const bundle = (name: string): string => join(box.dir, `${name}.bundle`)

/** Exports v1 and v2 as bundles, kills the exporting daemon, and starts two nodes that have never contacted it. */
beforeAll(async () => {
  box = await sandbox()
  ;[origin] = (await box.fleet(1)) as [Daemon]
  const content = randomBytes(SIZE)
  const versions = { v1: content, v2: Buffer.concat([content.subarray(0, SIZE / 2), randomBytes(100), content]) }
  for (const [version, bytes] of Object.entries(versions)) {
    const file = join(box.dir, version)
    writeFileSync(file, bytes)
    await origin.json('image', 'build', file, '--name', 'disk', '--version', version)
  }
  await origin.json('image', 'export', 'disk:v1', '-o', bundle('v1'))
  await origin.json('image', 'export', 'disk:v2', '--since', 'disk:v1', '-o', bundle('delta'))
  await origin.json('image', 'export', 'disk:v1', '--bundle-format', '1', '-o', bundle('cut-plain'))
  const { token } = await origin.json<{ token: string }>('invite', '--ttl', '1h')
  origin.kill('SIGKILL')
  await origin.exited()
  site = await box.start({ name: 'site', join: [token] })
  neighbour = await box.start({ name: 'neighbour', join: [token, `127.0.0.1:${site.port}`] })
})
afterAll(() => box?.close())

test('a host imports a bundle without contacting the exporting host, and serves the image to peers', async () => {
  const refused = await site.ctl('image', 'import', bundle('delta'))
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringContaining('was exported with --since image') })
  const { digest } = await site.json<Imported>('image', 'import', bundle('v1'))
  const fetched = await eventually('the neighbour to have it', async () => {
    const result = await neighbour.ctl('--timeout', '20s', 'image', 'fetch', digest)
    return result.code === 0 && result
  })
  expect(fetched.stdout).toContain('fetched and verified')
  const { good, wrong } = storedChunks(neighbour.dir)
  expect({ good, wrong }).toEqual({ good: SIZE, wrong: [] })

  expect(statSync(bundle('delta')).size).toBeLessThan(SIZE / 4)
  const imported = await neighbour.json<Imported>('image', 'import', bundle('delta'))
  expect(imported.newChunks).toBeLessThan(imported.chunks / 4)
  expect((await neighbour.ctl('image', 'verify', 'disk:v2')).code).toBe(0)
})

/** Waits until no corrupt chunk is left on disk, which requires rewriting each pack that contains one. */
const whole = (daemon: Daemon): Promise<unknown> =>
  eventually('what was damaged to be gone from the disk', () => {
    const { good, wrong } = storedChunks(daemon.dir)
    return good === SIZE && wrong.length === 0
  })

test('repairs a corrupt chunk from a peer, or from the bundle if no peer has it', async () => {
  rotChunk(site.dir)
  const mended = await site.ctl('image', 'verify', '--repair', 'disk:v1')
  expect(mended.stdout, mended.stderr).toContain('repaired 1 from peers')
  await whole(site)
  expect(site.log()).toContain('is corrupt on disk and is no longer served; it belongs to disk:v1')

  rotChunk(site.dir)
  await neighbour.json('image', 'rm', 'disk:v1')
  await eventually('the site to know that nobody else has it', async () => {
    const { peers } = await site.json<{ peers: { offers: boolean }[] }>('image', 'peers', 'disk:v1')
    return peers.every(({ offers }) => !offers)
  })
  const alone = await site.ctl('image', 'verify', '--repair', 'disk:v1')
  expect(alone).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/1 of \d+ chunks are damaged \(.+\) and 0 are missing; repaired 0,/),
  })
  expect((await site.json<Imported>('image', 'import', bundle('v1'))).newChunks).toBe(1)
  await whole(site)
})

test('rejects a truncated, tampered, invalid or missing bundle with a clear error', async () => {
  const changed = readFileSync(bundle('v1'))
  changed[400]! ^= 1
  writeFileSync(bundle('changed'), changed)
  writeFileSync(bundle('cut'), readFileSync(bundle('v1')))
  for (const name of ['cut', 'cut-plain']) truncateSync(bundle(name), SIZE / 2)
  for (const [file, why] of [
    [bundle('changed'), /^fleetctl: image import: .+\n$/],
    [bundle('cut'), /the bundle is truncated: it has only \d+ bytes, and the rest is missing/],
    [bundle('cut-plain'), /the bundle is truncated: it has only \d+ bytes of \d+ bytes/],
    [join(box.dir, 'v1'), /not a bundle that this version of fleetd can read/],
    [join(box.dir, 'nothing'), /there is no such file on the daemon's host/],
  ] as const) {
    const { code, stderr } = await site.ctl('image', 'import', file)
    expect(code).not.toBe(0)
    expect(stderr).toMatch(why)
  }
})
