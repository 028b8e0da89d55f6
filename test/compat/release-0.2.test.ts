import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pLimit from 'p-limit'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import type { ImageList, LedgerView, MemberView, PolicyView } from '../../protocol/index.ts'
import { writeFiles } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson } from '../support/http.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_1, V0_2 } from './old-build.ts'
import { buildApp, isAlive, isGarbled, membersThat, metricNames, type Operator, operator, writeApp } from './support.ts'

// Starts two hosts on fleetd 0.2, then upgrades only n0 to get a mixed-version fleet. The tests run in order.

const SECRET = 'postgres://shop:hunter2@db/shop'
/** The test app's command. It appends its version and secret to a `starts` file, and prints one log line. */
const COMMAND =
  'echo "$(cat version) $DATABASE_URL" >> "$FLEET_DATA/starts"; echo "serving $(cat version)"; exec sleep 3600'

// Raise the timeouts, because each test runs several rollouts or dozens of commands.
vi.setConfig({ hookTimeout: 400_000 })

let box: Sandbox
let upgraded: Daemon
let other: Daemon
let deployer: string
let invites: Record<'open' | 'revoked', string>
let before: { state: object; metrics: string[]; tool: string }

const oldCtl = (daemon = upgraded, key?: string): Operator => operator(V0_2.fleetctl, box, daemon, key)
const newCtl = (daemon = upgraded, key?: string): Operator => operator(FLEETCTL, box, daemon, key)
const deployerKey = (): string => join(box.dir, 'ci.key')

const startsOn = ({ dir }: Daemon): string[] =>
  readFileSync(join(dir, 'data/shop/starts'), 'utf8').trimEnd().split('\n')

const runs =
  (version: string) =>
  ({ status, layers }: MemberView): boolean =>
    status === 'alive' && layers.some(layer => layer.version === `shop:${version}` && layer.state === 'running')

/**
 * Writes a project and returns the arguments to deploy it. The project has a .env file, which fleetctl 0.2 includes in
 * the image.
 */
function deployOf(version: string): string[] {
  const run = { command: COMMAND, secrets: ['DATABASE_URL'], stopTimeout: '1s' }
  const file = { name: 'shop', group: 'web', source: '.', run, rollout: { minHealthy: '100ms', strategy: 'at-once' } }
  const files = { version, 'api/.env': 'A=1', 'deploy.yaml': stringify(file) }
  return ['deploy', writeFiles(join(box.dir, `shop-${version}`), files), '--version', version]
}

beforeAll(async () => void (await Promise.all([V0_1, V0_2].map(buildRelease))), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  const invite = async (...flags: string[]) => (await oldCtl().json<{ token: string }>('invite', ...flags)).token
  upgraded = await box.start({ name: 'n0', init: true, group: 'web', program: V0_2.fleetd })
  other = await box.start({ name: 'n1', group: 'web', program: V0_2.fleetd, join: [await invite('--group', 'web')] })
  await membersThat(oldCtl(), 2, isAlive)

  writeFileSync(join(box.dir, 'secret'), SECRET)
  await oldCtl().json('secret', 'set', 'DATABASE_URL', '--group', 'web', '--from-file', 'secret')
  deployer = (await oldCtl(upgraded, deployerKey()).json<{ publicKey: string }>('key', 'new')).publicKey
  await addDeployer(oldCtl())
  await oldCtl().json(...deployOf('1'))
  await oldCtl(upgraded, deployerKey()).json(...deployOf('2'))
  invites = { open: await invite('--once', '--group', 'web'), revoked: await invite() }
  await oldCtl().json('invites', 'revoke', invites.revoked)
  copyFileSync(deployerKey(), join(writeApp(box, 'tool'), 'ci.key'))
  const { digest: tool } = await buildApp(oldCtl(), join(box.dir, 'app-tool'), 'tool')

  before = { state: await storedState(), metrics: await metricNames(upgraded), tool }
  upgraded = await upgraded.restart({ program: FLEETD })
})
afterAll(() => box?.close())

const addDeployer = (ctl: Operator): Promise<unknown> =>
  ctl.json(
    'policy',
    'edit',
    '--add-deployer',
    deployer,
    '--apps',
    'shop',
    '--groups',
    'web',
    '--secrets',
    'DATABASE_URL',
  )

const policy = async (): Promise<PolicyView['policy']> => (await getJson<PolicyView>(upgraded, '/v1/policy')).policy

/** Reads the daemon's persistent state through the API, for comparison across the upgrade. */
async function storedState(): Promise<object> {
  const { images } = await getJson<ImageList>(upgraded, '/v1/images')
  const { generation, plan, targets } = await eventually('the ledger', () =>
    getJson<LedgerView>(upgraded, '/v1/ledger/web'),
  )
  const { secrets } = await oldCtl().json<{ secrets: { name: string; version: string }[] }>(
    'secret',
    'list',
    '--group',
    'web',
  )
  return {
    policy: await getJson(upgraded, '/v1/policy'),
    invites: await getJson(upgraded, '/v1/invites'),
    secrets: secrets.map(({ name, version }) => ({ name, version })),
    images: images.map(({ kept: _, ...image }) => image).sort((a, b) => a.digest.localeCompare(b.digest)),
    ledger: { generation, plan, targets },
    history: await getJson(upgraded, '/v1/rollouts/web/history'),
  }
}

test('an upgrade from 0.2 preserves releases, secrets, invites, deployers and metric names', async () => {
  expect(before.state).toMatchObject({
    policy: { policy: { deployers: [{ key: deployer }] } },
    invites: { invites: expect.arrayContaining([expect.objectContaining({ state: 'revoked' })]) },
    secrets: [{ name: 'DATABASE_URL', version: expect.anything() }],
    ledger: { generation: 2 },
  })
  await membersThat(newCtl(), 2, runs('2'))
  expect(await storedState()).toMatchObject(before.state)
  const metrics = await metricNames(upgraded)
  expect(before.metrics.filter(name => !metrics.includes(name))).toEqual([])
  expect(await newCtl().json('audit', 'verify', 'n0')).toMatchObject({ logs: [{ error: null, problems: [] }] })
})

test('an upgrade from 0.2 does not restart the running app, and keeps its files and log', async () => {
  expect(startsOn(upgraded)).toEqual([`1 ${SECRET}`, `2 ${SECRET}`])
  expect(await newCtl().run('drift', '--scan')).toMatchObject({ code: 0 })
  for (const ctl of [oldCtl(upgraded), newCtl(other)])
    expect((await ctl.run('logs', 'shop')).stdout.match(/serving 2/g)).toHaveLength(2)
})

test('repeating a 0.2 deploy or build after the upgrade reuses the image; deploy warns of credentials in it', async () => {
  const repeated = await newCtl().run(...deployOf('2'))
  expect(repeated).toMatchObject({ code: 0, stdout: expect.stringContaining('nothing to do') })
  expect(repeated.stderr).toMatch(/shop:2 .* still holds/)
  expect(await buildApp(newCtl(), join(box.dir, 'app-tool'), 'tool')).toMatchObject({ digest: before.tool })

  const changed = deployOf('2')
  writeFileSync(join(box.dir, 'shop-2/api/.env'), 'A=2')
  expect(await newCtl().run(...changed)).toMatchObject({ code: 6 })
})

test('a deployer key from 0.2 works when either fleetctl or the daemon is upgraded and the other is not', async () => {
  await oldCtl(upgraded, deployerKey()).json(...deployOf('3'))
  await newCtl(other, deployerKey()).json(...deployOf('4'))
  await oldCtl().json('rollback', 'shop', '--to', '1', '--min-healthy', '100ms')
  await membersThat(oldCtl(other), 2, runs('1'))
  for (const host of [upgraded, other])
    expect(startsOn(host)).toEqual(['1', '2', '3', '4', '1'].map(version => `${version} ${SECRET}`))
  expect(await getJson(upgraded, '/v1/ledger/web')).not.toMatchObject({ perApp: true })
})

test('deploy rejects a variable that must be expanded on the host if a host runs fleetd 0.2', async () => {
  const dryRun = (env: object) => {
    const file = { name: 'tool', group: 'web', source: '.', interpolate: true, run: { command: 'true', env } }
    return newCtl().run(
      'deploy',
      writeFiles(join(box.dir, 'variables'), { 'deploy.yaml': stringify(file) }),
      '--dry-run',
    )
  }
  expect(await dryRun({ PORT: 80, URL: 'http://localhost:${PORT}' })).toMatchObject({ code: 0 })
  expect(await dryRun({ PATH: './bin:${PATH}' })).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/n1: .*upgrade fleetd on this host/),
  })
})

test('rejects a deploy with preDeploy to a 0.2 host or through a 0.2 daemon', async () => {
  const file = { name: 'tool', group: 'web', source: '.', preDeploy: 'true', run: { command: 'true' } }
  const directory = writeFiles(join(box.dir, 'migration'), { 'deploy.yaml': stringify(file) })
  expect(await Promise.all([newCtl(), newCtl(other)].map(ctl => ctl.run('deploy', directory)))).toMatchObject([
    { code: 5, stderr: expect.stringContaining('needs a newer fleetd on n1') },
    { code: 5, stderr: expect.stringContaining('too old for preDeploy') },
  ])
})

const READS = [
  ...['members', 'info', 'doctor', 'status', 'status shop', 'secret list', 'invites list', 'image list', 'policy show'],
  ...['rollout status', 'rollout history', 'ledger show', 'why n0', 'why n1', 'drift n0', 'drift n1', 'audit verify'],
]

test("read-only commands of each fleetctl work against the other version's daemon", async () => {
  const limit = pLimit(2)
  const read = async (ctl: Operator, line: string) => ({ line, ...(await ctl.run(...line.split(' '))) })
  const results = await Promise.all(
    READS.flatMap(line => [oldCtl(upgraded), newCtl(other)].map(ctl => limit(read, ctl, line))),
  )
  expect(results.filter(({ code, stdout }) => code !== 0 || isGarbled(stdout))).toEqual([])
})

test('a current daemon joins with a 0.2 invite and runs the app, but cannot join with a revoked invite', async () => {
  const join = (name: string, token: string) => box.start({ name, group: 'web', join: [token] })
  const late = await join('late', invites.open)
  await membersThat(oldCtl(other), 3, runs('1'))
  await expect.poll(() => startsOn(late)).toEqual([`1 ${SECRET}`])
  const refusal = await join('intruder', invites.revoked).then(
    daemon => daemon.log,
    error => () => String(error),
  )
  await expect.poll(refusal).toMatch(/revoked/)
})

/** Exports the policy with `ctl`, merges `changes` into it and applies the result with the same fleetctl. */
async function applyPolicy(ctl: Operator, changes: object) {
  const shown = parse((await ctl.run('policy', 'show', '--yaml')).stdout)
  writeFileSync(join(box.dir, 'policy.yaml'), stringify({ ...shown, ...changes }))
  return ctl.run('policy', 'apply', 'policy.yaml')
}

test("rejects policy apply from fleetctl 0.1 if it would drop the policy's deployer keys", async () => {
  const current = await policy()
  const refused = await applyPolicy(operator(V0_1.fleetctl, box, upgraded), { pushes: 'publishers' })
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringMatching(/deployer.*upgrade fleetctl/s) })
  expect(await policy()).toEqual(current)
})

test('accepts a policy change that explicitly removes the last deployer key', async () => {
  await oldCtl().json('policy', 'edit', '--remove-deployer', deployer)
  expect(await policy()).not.toHaveProperty('deployers')
  await addDeployer(newCtl())
  expect(await applyPolicy(newCtl(), { deployers: [], pushes: 'publishers' })).toMatchObject({ code: 0 })
  expect(await policy()).toMatchObject({ deployers: [], pushes: 'publishers' })
})

test("an upgraded host warns when fleetctl 0.1 drops the policy's deployer keys through a 0.2 daemon", async () => {
  await addDeployer(newCtl())
  const { version } = await policy()
  await eventually(
    'the policy on n1',
    async () => (await getJson<PolicyView>(other, '/v1/policy')).policy.version === version,
  )
  expect(await applyPolicy(operator(V0_1.fleetctl, box, other), { pushes: 'members' })).toMatchObject({ code: 0 })
  await expect.poll(upgraded.log).toMatch(`policy ${version + 1} leaves out all deployers`)
})

test('after a downgrade, 0.2 opens the data directory and restarts the release with its secret', async () => {
  const starts = startsOn(upgraded)
  upgraded = await upgraded.restart({ program: V0_2.fleetd })
  await membersThat(oldCtl(), 3, runs('1'))
  expect(startsOn(upgraded)).toEqual(starts)
  await oldCtl().json('restart', 'shop', '--min-healthy', '100ms')
  expect(startsOn(upgraded)).toEqual([...starts, `1 ${SECRET}`])
})
