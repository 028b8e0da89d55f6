import { chmodSync, copyFileSync, mkdirSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { LedgerView } from '../../protocol/index.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_1, V0_2 } from './old-build.ts'
import { appLayer, buildApp, operator, rolloutOf, startsOn, writeApp } from './support.ts'

// Tests rerunning the same `image build` and `rollout start` after an upgrade from 0.1. The tests run in order.

const MTIME_SECONDS = 1_700_000_000

/** Each function writes a source tree for which fleetctl 0.1 builds a different image than later versions do. */
const TREES: Readonly<Record<string, (directory: string) => void>> = {
  key: directory => copyFileSync(box.operatorKey, join(directory, 'operator.key')),
  bytecode(directory) {
    const header = Buffer.from('a70d0d0a000000000000000004000000', 'hex')
    header.writeUInt32LE(MTIME_SECONDS, 8)
    mkdirSync(join(directory, '__pycache__'))
    writeFileSync(join(directory, '__pycache__/main.cpython-311.pyc'), header)
    writeFileSync(join(directory, 'main.py'), 'pass')
    utimesSync(join(directory, 'main.py'), MTIME_SECONDS, MTIME_SECONDS)
  },
  private(directory) {
    mkdirSync(join(directory, 'conf'), { mode: 0o750 })
    writeFileSync(join(directory, 'conf/settings'), 'x', { mode: 0o600 })
    writeFileSync(join(directory, `${'ü'.repeat(60)}.sh`), 'x', { mode: 0o700 })
  },
}

// Raise the timeouts, because each test runs several rollouts or dozens of commands.
vi.setConfig({ hookTimeout: 400_000 })

let box: Sandbox
let host: Daemon
const digests: Record<string, string> = {}

const directoryOf = (version: string): string => join(box.dir, `app-${version}`)

/** Builds and rolls out `version`, checks that the image became the group's target, and returns the build's output. */
async function script(fleetctl: string, version: string): Promise<{ digest: string; warnings?: string[] }> {
  const ctl = operator(fleetctl, box, host)
  const built = await buildApp(ctl, directoryOf(version), version)
  expect(await ctl.run(...rolloutOf(version))).toMatchObject({ code: 0 })
  expect(JSON.stringify((await ctl.json<LedgerView>('ledger', 'show', 'web')).targets)).toContain(built.digest)
  return built
}

beforeAll(async () => void (await Promise.all([V0_1, V0_2].map(buildRelease))), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web', program: V0_1.fleetd, layers: appLayer(box, 'n0') })
  for (const [version, fill] of Object.entries(TREES)) {
    fill(writeApp(box, version))
    digests[version] = (await script(V0_1.fleetctl, version)).digest
  }
})
afterAll(() => box?.close())

test('image build rejects a directory that contains a private key, even if the daemon runs fleetd 0.1', async () => {
  const ctl = operator(FLEETCTL, box, host)
  const before = await ctl.json('image', 'list')
  const refused = await ctl.run('image', 'build', directoryOf('key'), '--name', 'shop', '--version', 'other')
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringContaining('private key') })
  expect(await ctl.json('image', 'list')).toEqual(before)
})

test('repeating the same build and rollout after an upgrade from 0.1 does not restart the app', async () => {
  const starts = startsOn(box, 'n0')
  host = await host.restart({ program: FLEETD })
  for (const fleetctl of [FLEETCTL, V0_1.fleetctl])
    expect(await script(fleetctl, 'private')).toMatchObject({ digest: digests.private })
  expect(startsOn(box, 'n0')).toEqual(starts)
})

test('a directory with bytecode or a key file builds to the same digest as in fleetd 0.1', async () => {
  expect(await script(FLEETCTL, 'bytecode')).toMatchObject({ digest: digests.bytecode })
  const warnings = expect.arrayContaining([expect.stringMatching(/shop:key .* still holds/)])
  expect(await script(FLEETCTL, 'key')).toMatchObject({ digest: digests.key, warnings })
  const old = operator(V0_1.fleetctl, box, host)
  expect(await buildApp(old, directoryOf('key'), 'key')).toMatchObject({ digest: digests.key })
})

test('a repeated build and rollout succeed after fleetctl 0.2 has rebuilt the same version', async () => {
  const { digest } = await script(V0_2.fleetctl, 'private')
  expect(digest).not.toBe(digests.private)
  expect(await script(FLEETCTL, 'private')).toMatchObject({ digest })
})

test.each([
  ['content', 'bytecode', (directory: string) => writeFileSync(join(directory, 'version'), 'BYTECODE')],
  ['execute bit', 'private', (directory: string) => chmodSync(join(directory, 'version'), 0o755)],
])(
  "rollout rejects a version as ambiguous after a rebuild that changes a file's %s",
  async (_what, version, change) => {
    const ctl = operator(FLEETCTL, box, host)
    change(directoryOf(version))
    expect((await buildApp(ctl, directoryOf(version), version)).digest).not.toBe(digests[version])
    expect(await ctl.run(...rolloutOf(version))).toMatchObject({
      code: 6,
      stderr: expect.stringContaining('ambiguous'),
    })
  },
)
