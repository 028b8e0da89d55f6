import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { edited, text } from '../rollout/images/patches/support.ts'
import { FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import { buildApp, isAlive, membersThat, type Operator, operator, writeApp } from './support.ts'

let box: Sandbox
beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

async function mixedFleet() {
  const [first, second] = await box.fleet(2, at => ({ program: at === 0 ? FLEETD : OLD_FLEETD }))
  const current = operator(FLEETCTL, box, first!)
  await membersThat(current, 2, isAlive)
  const crossed = { oldCtl: operator(OLD_FLEETCTL, box, first!), oldDaemon: operator(FLEETCTL, box, second!) }
  return { current, old: operator(OLD_FLEETCTL, box, second!), ...crossed }
}

/** Builds two versions of an image, with edits spread throughout the second, and returns their digests. */
async function buildTwo(ctl: Operator, seed: number): Promise<[string, string]> {
  const content = text(600 * 1024, seed)
  const build = async (version: string, bytes: Buffer) =>
    (await buildApp(ctl, writeApp(box, version, { data: String(bytes) }), version)).digest
  return [await build(`${seed}.1`, content), await build(`${seed}.2`, edited(content))]
}

async function exported(ctl: Operator, ...args: string[]): Promise<{ file: string; magic: string }> {
  const file = join(box.dir, 'shop.bundle')
  await ctl.json('image', 'export', ...args, '-o', file)
  return { file, magic: readFileSync(file).toString('latin1', 0, 15) }
}

test("fleetd 0.1 and the current fleetd import each other's bundles, with either fleetctl", async () => {
  const { current, old, oldCtl, oldDaemon } = await mixedFleet()
  const routes = [
    [old, current],
    [current, old],
    [oldCtl, old],
    [oldDaemon, current],
  ] as const
  for (const [at, [from, to]] of routes.entries()) {
    const [v1, v2] = await buildTwo(from, at + 1)
    for (const args of [[v1], [v2, '--since', v1]]) {
      const { file, magic } = await exported(from, ...args)
      expect(magic).toBe('fleetd bundle 1')
      expect(await to.json('image', 'import', file)).toMatchObject({ digest: args[0] })
    }
  }
  const { file, magic } = await exported(current, 'shop:2.1', '--bundle-format', '2')
  expect(magic).toBe('fleetd bundle 2')
  expect((await old.run('image', 'import', file)).stderr).toMatch(/bundle/)
  await expect(exported(oldDaemon, 'shop:1.1', '--bundle-format', '2')).rejects.toThrow(/daemon runs fleetd 0.1/)
})

test('fleetd 0.1 and the current fleetd fetch successive image versions from each other', async () => {
  const { current, old } = await mixedFleet()
  for (const [at, [from, to]] of (
    [
      [old, current],
      [current, old],
    ] as const
  ).entries())
    for (const digest of await buildTwo(from, at + 1)) {
      await to.json('image', 'fetch', digest)
      await to.json('image', 'verify', digest)
    }
})
