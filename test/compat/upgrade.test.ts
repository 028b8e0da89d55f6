import { spawnSync } from 'node:child_process'
import { readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import type { EvidenceList, ImageList, Info, LedgerView, MemberView } from '../../protocol/index.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson } from '../support/http.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import {
  appLayer,
  buildApp,
  isAlive,
  isRunning,
  membersThat,
  metricNames,
  type Operator,
  operator,
  rolloutOf,
  serves,
  startsOn,
  writeApp,
  writeRelease,
} from './support.ts'

// One host is upgraded from the old release and downgraded again. The tests run in order, on one data directory.

const NOBODY = 65_534

let box: Sandbox
let host: Daemon
let oldCtl: Operator
let newCtl: Operator
/** State captured from the old release before the upgrade. */
let before: { state: StoredState; audit: string; metrics: string[]; token: string }

beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web', program: OLD_FLEETD, layers: appLayer(box, 'n0') })
  oldCtl = operator(OLD_FLEETCTL, box, host)
  newCtl = operator(FLEETCTL, box, host)
  await revokeMember()
  await addPublisher()
  await oldCtl.json('tags', '--set', 'rack=r7')
  await oldCtl.json('event', 'cache-flushed', 'all')
  await rollOutAndFail()
  await leaveFilesForLater()
  const { token } = await oldCtl.json<{ token: string }>('invite', '--ttl', '1h', '--group', 'late')
  before = { state: await storedState(), audit: await auditLog(), metrics: await metricNames(host), token }
  host = await host.restart({ program: FLEETD })
})
afterAll(() => box?.close())

async function revokeMember(): Promise<void> {
  const { token } = await oldCtl.json<{ token: string }>('invite')
  const member = await box.start({ name: 'revoked', group: 'spare', join: [token], program: OLD_FLEETD })
  await membersThat(oldCtl, 2, isAlive)
  await oldCtl.json('revoke', 'revoked', '--reason', 'stolen')
  member.kill('SIGKILL')
}

const publisherKey = (): string => join(box.dir, 'publisher.key')

async function addPublisher(): Promise<void> {
  const { publicKey } = await operator(OLD_FLEETCTL, box, host, publisherKey()).json('key', 'new')
  const policy = parse((await oldCtl.run('policy', 'show', '--yaml')).stdout)
  writeFileSync(join(box.dir, 'policy.yaml'), stringify({ ...policy, publishers: [...policy.publishers, publicKey] }))
  await oldCtl.json('policy', 'apply', 'policy.yaml')
}

/** Completes two rollouts and fails a third, so that the stored state includes a denied image and failure evidence. */
async function rollOutAndFail(): Promise<void> {
  for (const version of ['v1', 'v2']) {
    await buildApp(oldCtl, writeApp(box, version), version)
    await oldCtl.json(...rolloutOf(version))
  }
  await buildApp(oldCtl, writeApp(box, 'bad', { broken: '' }), 'bad')
  expect(await oldCtl.run(...rolloutOf('bad', '--deadline', '3s'))).toMatchObject({ code: 3 })
  await membersThat(oldCtl, 1, serves('v2'))
  await oldCtl.json('image', 'pin', 'shop:v1')
}

/** Saves a signed plan and a bundle of v3 for use after the upgrade, then removes the v3 image from the daemon. */
async function leaveFilesForLater(): Promise<void> {
  await buildApp(oldCtl, writeApp(box, 'v3'), 'v3')
  await oldCtl.json(...rolloutOf('v3', '--sign', 'v3.plan'))
  await oldCtl.json('image', 'export', 'shop:v3', '--output', 'v3.bundle')
  await oldCtl.json('image', 'rm', 'shop:v3')
}

const get = <T>(path: string): Promise<T> => getJson<T>(host, path)

type StoredState = Awaited<ReturnType<typeof storedState>>

/** Reads the daemon's persistent state through the API, for comparison across the upgrade. */
async function storedState() {
  const { id, fleet, tags } = await get<Info>('/v1/info')
  const { images } = await get<ImageList>('/v1/images')
  const { generation, plan, phase, targets, denied, voters, nextToken } = await eventually('the ledger', () =>
    get<LedgerView>('/v1/ledger/web'),
  )
  const { evidence } = await get<EvidenceList>('/v1/evidence')
  return {
    identity: { id, fleet, tags },
    policy: await get<object>('/v1/policy'),
    revocations: await get<object>('/v1/revocations'),
    events: (await oldCtl.run('--format', 'json', 'events')).stdout,
    images: images.map(({ kept: _, ...image }) => image).sort((a, b) => a.digest.localeCompare(b.digest)),
    ledger: { generation, plan, phase, targets, denied, voters, nextToken },
    history: await get<object>('/v1/rollouts/web/history'),
    evidence: await Promise.all(evidence.map(({ digest }) => get<object>(`/v1/evidence/${digest}`))),
  }
}

/**
 * Exports the audit log without its first line, which lists the signed log heads and changes with each new signature.
 */
const auditLog = async (): Promise<string> => (await oldCtl.run('audit', 'export')).stdout.replace(/^.*\n/, '')

test('an upgrade from 0.1 preserves all stored state', async () => {
  expect(before.state).toMatchObject({
    identity: { tags: { rack: 'r7' } },
    events: expect.stringContaining('cache-flushed'),
    images: expect.arrayContaining([expect.objectContaining({ version: 'v1', pinned: true, endorsed: true })]),
    ledger: { generation: 3, phase: 'rolled-back', denied: [expect.any(String)] },
    evidence: expect.arrayContaining([expect.anything()]),
  })
  expect(JSON.stringify(before.state.revocations)).toContain('12D3Koo')
  expect(await storedState()).toMatchObject(before.state)
  for (const version of ['v1', 'v2']) await newCtl.json('image', 'verify', `shop:${version}`)
})

test('the upgraded daemon continues the existing audit log', async () => {
  expect(before.audit).toContain('permit-taken')
  expect((await auditLog()).slice(0, before.audit.length)).toBe(before.audit)
  expect(await newCtl.json('audit', 'verify', 'n0')).toMatchObject({ logs: [{ error: null, problems: [] }] })
})

test('an upgrade from 0.1 keeps the program running, and no drift or settings change is reported', async () => {
  const [member] = await membersThat(newCtl, 1, serves('v2'))
  expect(startsOn(box, 'n0').map(({ version }) => version)).toEqual(['v1', 'v2', 'bad', 'v2'])
  expect(isRunning(startsOn(box, 'n0').at(-1)!.pid)).toBe(true)
  expect(member!.layers[0]).not.toHaveProperty('settingsChanged')
  expect(await newCtl.run('drift', '--scan')).toMatchObject({ code: 0 })
  expect(await get<Info>('/v1/info')).toMatchObject({ taint: [] })
})

test('the upgraded daemon exports every metric that 0.1 exported', async () => {
  const now = await metricNames(host)
  expect(before.metrics.length).toBeGreaterThan(30)
  expect(before.metrics.filter(name => !now.includes(name))).toEqual([])
})

test('the upgrade does not make unpacked images readable by other users', () => {
  expect(statSync(host.dir).mode & 0o077).toBe(0)
  if (lacks('root')) return
  const readAsNobody = (path: string) => spawnSync('cat', [path], { uid: NOBODY, gid: NOBODY, encoding: 'utf8' })
  const inSlot = join(readlinkSync(`/proc/${startsOn(box, 'n0').at(-1)!.pid}/cwd`), 'version')
  expect(readFileSync(inSlot, 'utf8')).toBe('v2')
  expect(readAsNobody(join(box.dir, 'app-v2/version')).stdout).toBe('v2')
  expect(readAsNobody(inSlot)).toMatchObject({ status: 1, stdout: '' })
})

test('accepts bundles and plans from 0.1, and still refuses an image that failed under 0.1', async () => {
  // Add a 0.1 member, in any group, to keep the ledger in the old format. The downgrade test below needs that format.
  const { token } = await oldCtl.json<{ token: string }>('invite')
  const old = await box.start({ name: 'old', group: 'spare', join: [token], program: OLD_FLEETD })
  await membersThat(newCtl, 2, isAlive)
  await newCtl.json('image', 'import', join(box.dir, 'v3.bundle'))
  await newCtl.json('rollout', 'approve', 'v3.plan')
  await membersThat(newCtl, 1, serves('v3'))
  expect(await newCtl.run(...rolloutOf('bad'))).toMatchObject({ code: 5 })
  expect(await get('/v1/ledger/web')).not.toMatchObject({ perApp: true })
  await old.json('leave')
  await old.exited()
})

test('signs images with a publisher key created by fleetctl 0.1', async () => {
  const { digest } = await buildApp(operator(FLEETCTL, box, host, publisherKey()), writeApp(box, 'v4'), 'v4')
  expect(await get(`/v1/images/${digest}`)).toMatchObject({ endorsed: true })
})

test('a new daemon joins with an invite created by fleetctl 0.1', async () => {
  const late = await box.start({ name: 'late', group: 'late', join: [before.token] })
  await membersThat(newCtl, 2, isAlive)
  await late.json('leave')
  await late.exited()
})

test('a daemon upgraded from 0.1 rejects fleetctl deploy by default, and the error suggests "releases: true"', async () => {
  const refused = await newCtl.run('deploy', writeRelease(box, 'worker'))
  expect(refused).toMatchObject({ code: 5, stderr: expect.stringMatching(/n0.*"releases: true"/s) })
  expect(await get('/v1/ledger/web')).toMatchObject({ generation: 4 })
})

test('after a downgrade, 0.1 keeps the program running and completes a rollout', async () => {
  const starts = startsOn(box, 'n0')
  const stored = await storedState()
  host = await host.restart({ program: OLD_FLEETD })
  await membersThat(oldCtl, 1, serves('v3'))
  expect(startsOn(box, 'n0')).toEqual(starts)
  expect(isRunning(starts.at(-1)!.pid)).toBe(true)
  expect(stored).toMatchObject(await storedState())
  expect(await oldCtl.json('audit', 'verify', 'n0')).toMatchObject({ logs: [{ error: null, problems: [] }] })
  await oldCtl.json(...rolloutOf('v4'))
  await membersThat(oldCtl, 1, serves('v4'))
})

const runsWorker = ({ layers }: MemberView): boolean =>
  layers.some(({ layer, state, health }) => layer === 'worker' && state === 'running' && health === 'passing')

test('with "releases: true" the upgraded daemon runs a release', async () => {
  writeFileSync(join(box.dir, 'releases.yaml'), 'releases: true\n')
  host = await host.restart({ program: FLEETD, flags: ['--config', join(box.dir, 'releases.yaml')] })
  await newCtl.json('deploy', writeRelease(box, 'worker'))
  await membersThat(oldCtl, 1, runsWorker)
  expect(await get('/v1/ledger/web')).toMatchObject({ perApp: true })
})

test('0.1 refuses to open a data directory that holds a release, and leaves it intact', async () => {
  const stored = await storedState()
  const starts = startsOn(box, 'n0')
  host.kill('SIGTERM')
  await host.exited()
  const flags = ['--data-dir', host.dir, '--config', join(box.dir, 'n0.yaml'), '--listen', '127.0.0.1:0']
  const refused = spawnSync(OLD_FLEETD, [...flags, '--no-mdns', '--web', 'off'], { encoding: 'utf8', timeout: 20_000 })
  expect(refused).toMatchObject({ status: 1, stderr: expect.stringContaining('not a manifest that this version') })

  host = await host.restart()
  await membersThat(newCtl, 1, member => runsWorker(member) && serves('v4')(member))
  expect(await storedState()).toEqual(stored)
  expect(startsOn(box, 'n0')).toEqual(starts)
})
