import { chmodSync, linkSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pLimit from 'p-limit'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type ImageList, type LedgerView, seededRandom } from '../../protocol/index.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import {
  appLayer,
  buildApp,
  isAlive,
  isGarbled,
  membersThat,
  type Operator,
  operator,
  rolloutOf,
  serves,
  startsOn,
  writeApp,
  writeRelease,
} from './support.ts'

// Tests a group of two fleetd 0.1 daemons and one current daemon, all of them voters. The tests run in order.

const HOSTS = ['old-1', 'new-1', 'old-2']

let box: Sandbox
let oldDaemon: Daemon
let newDaemon: Daemon

const DAEMONS = { old: () => oldDaemon, new: () => newDaemon }
const FLEETCTLS = { old: OLD_FLEETCTL, new: FLEETCTL }
type Age = 'old' | 'new'
const ctlOf = (fleetctl: Age, daemon: Age): Operator => operator(FLEETCTLS[fleetctl], box, DAEMONS[daemon]())

beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  const start = (name: string, program: string, token?: string): Promise<Daemon> =>
    box.start({
      name,
      program,
      group: 'web',
      zone: name,
      layers: appLayer(box, name),
      ...(token === undefined ? { init: true } : { join: [token] }),
    })
  const invite = async (age: Age): Promise<string> => (await ctlOf(age, age).json<{ token: string }>('invite')).token
  oldDaemon = await start('old-1', OLD_FLEETD)
  newDaemon = await start('new-1', FLEETD, await invite('old'))
  await start('old-2', OLD_FLEETD, await invite('new'))
  await membersThat(ctlOf('old', 'old'), 3, isAlive)
  await membersThat(ctlOf('new', 'new'), 3, isAlive)
})
afterAll(() => box?.close())

/**
 * Writes a source tree with a multi-chunk file, an executable, links, an empty directory and paths that need tar
 * extensions.
 */
function writeOrdinaryTree(): string {
  const tree = writeApp(box, 'tree', { 'run.sh': '#!/bin/sh\n', empty: '', 'grüße.txt': 'hallo', '.hidden': 'x' })
  const deep = join(tree, 'a'.repeat(90), 'b'.repeat(90))
  mkdirSync(deep, { recursive: true })
  mkdirSync(join(tree, 'nothing'))
  const random = seededRandom(27)
  writeFileSync(
    join(deep, 'large.bin'),
    Uint8Array.from({ length: 600_000 }, () => random.int(256)),
  )
  chmodSync(join(tree, 'run.sh'), 0o755)
  symlinkSync('run.sh', join(tree, 'start'))
  linkSync(join(tree, 'version'), join(tree, 'version.again'))
  return tree
}

test('old and new versions of fleetctl and fleetd build identical image digests', async () => {
  const tree = writeOrdinaryTree()
  for (const [version, path] of Object.entries({ tree, file: join(tree, 'run.sh') })) {
    const { digest } = await buildApp(ctlOf('old', 'old'), path, version)
    expect(digest).toMatch(/^[0-9a-f]{64}$/)
    expect(await buildApp(ctlOf('new', 'new'), path, version)).toMatchObject({ digest })
    expect(await buildApp(ctlOf('old', 'new'), path, version)).toMatchObject({ digest })
    expect(await buildApp(ctlOf('new', 'old'), path, version)).toMatchObject({ digest })
  }
})

test('old and new daemons act as voters of the same ledger', async () => {
  const ctl = ctlOf('new', 'new')
  await buildApp(ctl, writeApp(box, 'v1'), 'v1')
  await ctl.json(...rolloutOf('v1', '--strategy', 'at-once'))
  const { voters } = await eventually('three voters', async () => {
    const ledger = await ctlOf('old', 'old').json<LedgerView>('ledger', 'show', 'web')
    return ledger.voters.length === 3 && ledger
  })
  expect(voters.map(({ name }) => name).sort()).toEqual(HOSTS.toSorted())
  await membersThat(ctl, 3, serves('v1'))
})

test.each([
  { fleetctl: 'old', daemon: 'new', version: 'v2' },
  { fleetctl: 'new', daemon: 'old', version: 'v3' },
] as const)(
  'the $fleetctl fleetctl rolls out and rolls back through the $daemon daemon',
  async ({ fleetctl, daemon, version }) => {
    const ctl = ctlOf(fleetctl, daemon)
    await buildApp(ctl, writeApp(box, version), version)
    // The current fleetctl records --order-by in the plan, in a field that old daemons do not know.
    expect(await ctl.run(...rolloutOf(version, '--order-by', 'rack'))).toMatchObject({ code: 0 })
    await membersThat(ctl, 3, serves(version))

    const bad = `${version}-bad`
    const { digest } = await buildApp(ctl, writeApp(box, bad, { broken: '' }), bad)
    const failing = rolloutOf(bad, '--strategy', 'at-once', '--max-failed', '3', '--deadline', '3s')
    expect(await ctl.run(...failing)).toMatchObject({ code: 3 })
    await membersThat(ctl, 3, serves(version))
    for (const host of HOSTS)
      expect(startsOn(box, host).slice(-3), host).toMatchObject([{ version }, { version: bad }, { version }])
    expect((await ctl.json<LedgerView>('ledger', 'show', 'web')).denied).toContain(digest)
  },
)

const READS = [
  ...['members', 'info', 'version', 'doctor', 'services', 'promises', 'tags', 'events', 'reachability', 'divergence'],
  ...['drift new-1', 'drift old-2', 'why new-1', 'why old-2', 'image list', 'image inspect shop:v3'],
  ...['image diff shop:v2 shop:v3', 'image peers shop:v3', 'image gc --dry-run', 'rollout status', 'rollout list'],
  ...['rollout history', 'rollout explain new-1', 'rollout explain old-2', 'ledger show', 'hotfix list'],
  ...['evidence list', 'audit list new-1', 'audit list old-2', 'audit verify', 'policy show'],
]

test.each([
  { fleetctl: 'old', daemon: 'new' },
  { fleetctl: 'new', daemon: 'old' },
] as const)(
  'read-only commands of the $fleetctl fleetctl work against the $daemon daemon',
  async ({ fleetctl, daemon }) => {
    const ctl = ctlOf(fleetctl, daemon)
    const limit = pLimit(2)
    const read = async (line: string) => ({ line, ...(await ctl.run(...line.split(' '))) })
    const results = await Promise.all(READS.map(line => limit(read, line)))
    expect(results.filter(({ code, stdout }) => code !== 0 || isGarbled(stdout))).toEqual([])
  },
)

test('if fleetd is too old on some hosts, deploy lists them and fails without changing anything', async () => {
  const ctl = ctlOf('new', 'new')
  const snapshot = async () => ({
    images: (await ctl.json<ImageList>('image', 'list')).images.map(({ digest }) => digest),
    history: await ctl.json('rollout', 'history'),
    layers: (await membersThat(ctl, 3, serves('v3'))).map(({ layers }) => layers.map(({ layer }) => layer)),
    starts: HOSTS.map(host => startsOn(box, host)),
  })
  const before = await snapshot()
  const release = writeRelease(box, 'worker')
  const { code, stderr } = await ctl.run('deploy', release)
  expect(code).toBe(5)
  expect(stderr).toMatch(/old-1.*old-2.*too old/s)
  expect(stderr).not.toContain('new-1')

  const throughOld = await ctlOf('new', 'old').run('deploy', release)
  expect(throughOld.code).not.toBe(0)
  expect(throughOld.stderr).toMatch(/too old|upgrade/)
  expect(await snapshot()).toEqual(before)
})

test('deploys and restarts a release on the only up-to-date host while voters run an old fleetd', async () => {
  const ctl = ctlOf('new', 'new')
  await ctl.json('tags', '--set', 'fleetd=new')
  expect(await ctl.run('deploy', writeRelease(box, 'worker', { select: { fleetd: 'new' } }))).toMatchObject({ code: 0 })
  expect(await ctl.run('restart', 'worker', '--min-healthy', '100ms')).toMatchObject({ code: 0 })

  // Restart the old daemon, to check that it can still start with whatever state it stored during the deploy.
  oldDaemon = await oldDaemon.restart()
  const old = ctlOf('old', 'old')
  await membersThat(old, 3, serves('v3'))
  const [host] = await membersThat(old, 1, ({ layers }) => layers.some(({ layer }) => layer === 'worker'))
  expect(host!.name).toBe('new-1')
  expect(await old.json('rollout', 'status')).toMatchObject({ phase: 'done', ok: 1 })
})
