import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { disruptions } from '../support/disruptions.ts'
import { eventually } from '../support/wait.ts'

// Sends Zincati's FleetLock requests to a group of three hosts, of which only one may be down at a time.

let box: Sandbox
let hosts: Daemon[]
const sick = (at: number): string => join(box.dir, `n${at}.sick`)

beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(3, at => ({
    group: 'web',
    flags: ['--fleetlock', '127.0.0.1:0'],
    layers: {
      app: {
        driver: 'process',
        command: ['sleep', '3600'],
        stopTimeout: '1s',
        checks: [{ name: 'well', exec: `test ! -e ${sick(at)}`, interval: '500ms', timeout: '5s', failures: 1 }],
      },
    },
  }))
  for (const version of ['v1', 'v2']) {
    const dir = join(box.dir, version)
    mkdirSync(dir)
    writeFileSync(join(dir, 'version'), version)
    await hosts[0]!.json('image', 'build', dir, '--name', 'shop', '--version', version)
  }
})
afterAll(() => box?.close())

interface Answer {
  status: number
  kind?: string
  value?: string
}

async function ask(
  at: number,
  what: 'pre-reboot' | 'steady-state',
  id = `zincati-${at}`,
  { group = 'web', headers = { 'fleet-lock-protocol': 'true' } as Record<string, string> } = {},
): Promise<Answer> {
  const served = /FleetLock is served at (http:\/\/[\d.:]+)/g
  const base = [...hosts[at]!.log().matchAll(served)].at(-1)![1]
  const response = await fetch(`${base}/v1/${what}`, {
    method: 'POST',
    headers,
    // Sent as bytes, because Zincati sets no Content-Type.
    body: new TextEncoder().encode(JSON.stringify({ client_params: { id, group } })),
  })
  const text = await response.text()
  return { status: response.status, ...(text === '' ? {} : JSON.parse(text)) }
}

const held = async (): Promise<string[]> => {
  const { permits } = await hosts[0]!.json<{ permits: { name: string; kind: string }[] }>('ledger', 'show', 'web')
  return permits.map(({ name, kind }) => `${name} ${kind}`)
}
const start = (version: string, ...flags: string[]) =>
  hosts[0]!.ctl(
    ...['rollout', 'start', '--group', 'web', '--layer', 'app', '--image', `shop:${version}`],
    ...['--min-healthy', '100ms', '--deadline', '20s', '--timeout', '60s', ...flags],
  )

test('grants one reboot lock at a time by default, and holds it until the client calls steady-state', async () => {
  expect(await ask(0, 'steady-state')).toEqual({ status: 200 })
  expect(await ask(0, 'pre-reboot')).toEqual({ status: 200 })
  expect(await ask(0, 'pre-reboot')).toEqual({ status: 200 })
  expect(await held()).toEqual(['n0 reboot'])
  expect(await ask(1, 'pre-reboot')).toMatchObject({
    status: 409,
    kind: 'conflict',
    value: expect.stringContaining('budget is 1'),
  })
  expect(await ask(0, 'pre-reboot', 'another')).toMatchObject({ status: 409, value: expect.stringMatching(/reboot/) })
  hosts[0] = await hosts[0]!.restart()
  expect(await ask(0, 'steady-state', 'another')).toEqual({ status: 200 })
  expect(await held()).toEqual(['n0 reboot'])
  expect(await ask(0, 'steady-state')).toEqual({ status: 200 })
  expect(await held()).toEqual([])
  // Retry, because n1's request for the reboot lock is refused until n1 learns that n0 is up again.
  await eventually('the second to be let', async () => (await ask(1, 'pre-reboot')).status === 200)
  expect(await ask(1, 'steady-state')).toEqual({ status: 200 })
})

test('a drained host counts against the reboot budget and cannot take a reboot lock', async () => {
  expect((await hosts[0]!.ctl('node', 'drain', 'n1', '--reason', 'new disk', '--timeout', '60s')).code).toBe(0)
  expect(await held()).toEqual(['n1 drain'])
  expect(await ask(2, 'pre-reboot')).toMatchObject({ status: 409, value: expect.stringContaining('budget is 1') })
  expect(await ask(1, 'pre-reboot')).toMatchObject({ status: 409, value: expect.stringMatching(/\(drain\)/) })
  expect((await hosts[0]!.ctl('node', 'undrain', 'n1', '--timeout', '60s')).code).toBe(0)
  expect(await held()).toEqual([])
})

test('a reboot lock blocks a rollout, and an active rollout blocks new reboot locks', async () => {
  expect((await start('v1', '--strategy', 'at-once')).code).toBe(0)
  expect(await ask(1, 'pre-reboot')).toEqual({ status: 200 })
  expect(await ask(2, 'pre-reboot')).toMatchObject({ status: 409, value: expect.stringContaining('budget is 1') })
  const watched = disruptions(hosts)
  watched.forget()
  expect((await start('v2', '--detach')).code).toBe(0)
  await eventually('the others to wait', async () => {
    const { reason } = await hosts[0]!.json<{ reason: string }>('rollout', 'explain', 'n0')
    return /other hosts are using the whole disruption budget of 1/.test(reason)
  })
  expect(await ask(2, 'pre-reboot')).toMatchObject({ status: 409, value: expect.stringContaining('is rolling') })
  expect(watched.list()).toEqual([])
  expect(await held()).toEqual(['n1 reboot'])
  writeFileSync(sick(1), '')
  await eventually('the host not to be well', async () => {
    const { members } = await hosts[1]!.json<{ members: { name: string; health: string }[] }>('members')
    return members.some(({ name, health }) => name === 'n1' && health === 'failing')
  })
  expect(await ask(1, 'steady-state')).toMatchObject({
    status: 503,
    value: expect.stringMatching(/layer app .* not healthy/),
  })
  expect(await held()).toEqual(['n1 reboot'])
  rmSync(sick(1))
  await eventually('the host to be well', async () => (await ask(1, 'steady-state')).status === 200)
  await eventually(
    'the rollout to be done',
    async () => (await hosts[0]!.json<{ phase: string }>('rollout', 'status', '--group', 'web')).phase === 'done',
    { seconds: 60 },
  )
  expect(watched.list()).toHaveLength(3)
})

test('an unhealthy host blocks the reboots of other hosts, but may reboot itself', async () => {
  writeFileSync(sick(1), '')
  await eventually('the others to see it', async () => {
    const { members } = await hosts[0]!.json<{ members: { name: string; health: string }[] }>('members')
    return members.some(({ name, health }) => name === 'n1' && health === 'failing')
  })
  expect(await ask(0, 'pre-reboot')).toMatchObject({ status: 409, value: expect.stringContaining('budget is 1') })
  expect(await ask(1, 'pre-reboot')).toEqual({ status: 200 })
  rmSync(sick(1))
  await eventually('it to be well', async () => (await ask(1, 'steady-state')).status === 200)
  await eventually('the other to be let', async () => (await ask(0, 'pre-reboot')).status === 200)
  expect(await ask(0, 'steady-state')).toEqual({ status: 200 })
})

test('rejects invalid FleetLock requests with a reason and takes no lock', async () => {
  expect(await ask(2, 'pre-reboot', 'x', { headers: {} })).toMatchObject({ status: 400, kind: 'bad_input' })
  expect(await ask(2, 'pre-reboot', 'x', { group: 'default' })).toMatchObject({
    status: 400,
    value: expect.stringMatching(/in group web, not default/),
  })
  expect(await ask(2, 'pre-reboot', '')).toMatchObject({
    status: 400,
    value: expect.stringContaining('client_params.id'),
  })
  const headers = { 'fleet-lock-protocol': 'true', origin: 'http://evil.example' }
  expect(await ask(2, 'pre-reboot', 'x', { headers })).toMatchObject({ status: 403, kind: 'unauthorized' })
  expect(await held()).toEqual([])
})
