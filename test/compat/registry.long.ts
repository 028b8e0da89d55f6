import { spawnSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETD } from './old-build.ts'

let box: Sandbox
beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

const digestOf = (bytes: Uint8Array, algorithm: string): string =>
  `${algorithm}:${createHash(algorithm).update(bytes).digest('hex')}`
const statusOf = async (url: string): Promise<number> => (await fetch(url, { method: 'HEAD' })).status

/** Pushes a new image as `latest`, and returns the digests of its manifest and its layer. */
async function pushLatest(repository: string, algorithm: string): Promise<{ manifest: string; layer: string }> {
  const content = randomBytes(200_000)
  const layer = digestOf(content, algorithm)
  await fetch(`${repository}/blobs/uploads/?digest=${layer}`, { method: 'POST', body: content })
  const blob = { mediaType: 'application/octet-stream', digest: layer, size: content.byteLength }
  const body = Buffer.from(JSON.stringify({ schemaVersion: 2, config: blob, layers: [blob] }))
  const manifest = digestOf(body, algorithm)
  const reference = algorithm === 'sha256' ? 'latest' : `${manifest}?tag=latest`
  expect((await fetch(`${repository}/manifests/${reference}`, { method: 'PUT', body })).status).toBe(201)
  return { manifest, layer }
}

test("a 0.1 node follows a peer's --oci-keep expiry, and serves its replica of a sha512 image once upgraded", async () => {
  const addresses = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const [atCurrent, atOld] = addresses.map(address => `http://${address}/v2/shop`)
  const [current, old] = await box.fleet(2, at => ({
    program: at === 0 ? FLEETD : OLD_FLEETD,
    flags: ['--oci', addresses[at]!, ...(at === 0 ? ['--oci-keep', '0'] : [])],
  }))
  const first = await pushLatest(atCurrent!, 'sha256')
  await eventually('0.1 to know the push', async () => (await statusOf(`${atOld}/manifests/${first.manifest}`)) === 200)
  const second = await pushLatest(atCurrent!, 'sha512')
  await eventually('it to expire there', async () => (await statusOf(`${atOld}/manifests/${first.manifest}`)) === 404)
  const manifest = await (await fetch(`${atOld}/manifests/latest`)).arrayBuffer()
  expect(digestOf(Buffer.from(manifest), 'sha512')).toBe(second.manifest)
  await eventually('0.1 to have a replica', async () => (await old!.ctl('image', 'verify', 'shop:latest')).code === 0)

  current!.kill('SIGKILL')
  await old!.restart({ program: FLEETD })
  expect(await statusOf(`${atOld}/manifests/${second.manifest}`)).toBe(200)
  const layer = await (await fetch(`${atOld}/blobs/${second.layer}`)).arrayBuffer()
  expect(digestOf(Buffer.from(layer), 'sha512')).toBe(second.layer)
})

test("old and new daemons respect each other's data directory lock, and reclaim it after kill -9", async () => {
  const current = await box.start({ name: 'n0', init: true })
  const pidFile = (): string => readFileSync(join(current.dir, 'fleetd.pid'), 'utf8')
  const refusalOf = (program: string): string =>
    spawnSync(program, ['--data-dir', current.dir], { encoding: 'utf8', timeout: 30_000 }).stderr
  expect(pidFile()).toBe(`${current.process.pid}\n`)
  expect(refusalOf(OLD_FLEETD)).toContain('is in use by another fleetd')
  current.kill('SIGKILL')
  await current.exited()
  const old = await current.restart({ program: OLD_FLEETD })
  expect(refusalOf(FLEETD)).toContain(`is in use by another fleetd (pid ${old.process.pid})`)
  old.kill('SIGKILL')
  await old.exited()
  const upgraded = await old.restart({ program: FLEETD })
  expect(pidFile()).toBe(`${upgraded.process.pid}\n`)
})
