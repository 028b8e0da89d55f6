import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { EventView, MembersResult } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { shiftedClock } from '../support/shifted-clock.ts'
import { eventually } from '../support/wait.ts'

const HOUR = 3_600_000
const layers = {
  app: {
    driver: 'process',
    command: ['sleep', '3600'],
    stopTimeout: '1s',
    checks: [{ name: 'up', exec: 'true', interval: '200ms', timeout: '5s' }],
  },
}

let box: Sandbox
let first: Daemon
let ahead: Daemon
let token: string
let shift: (ms: number) => void

beforeAll(async () => {
  box = await sandbox()
  const clock = shiftedClock(join(box.dir, 'shift'))
  shift = clock.shift
  first = await box.start({ name: 'first', init: true })
  token = (await first.json<{ token: string }>('invite', '--ttl', '24h')).token
  shift(2 * HOUR)
  ahead = await box.start({ name: 'ahead', join: [token], within: clock.within, layers })
})
afterAll(() => box?.close())

async function run(daemon: Daemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await daemon.ctl(...args)
  expect(code, stderr + stdout).toBe(0)
  return stdout
}

async function fire(name: string): Promise<EventView> {
  await run(ahead, 'event', name)
  return eventually(`event ${name} to arrive`, async () => {
    const lines = (await run(first, '--format', 'json', 'events')).split('\n').filter(line => line !== '')
    return lines.map(line => JSON.parse(line) as EventView).find(event => event.name === name) ?? false
  })
}

const clockFindings = async (daemon: Daemon): Promise<string> =>
  (await daemon.ctl('doctor')).stdout
    .split('\n')
    .filter(line => /clock/.test(line))
    .join('\n')

async function expectRecovery(version: string): Promise<void> {
  await eventually('the trusted time to be corrected', () => ahead.log().includes('clock-corrected'), { seconds: 60 })
  expect((await fire(`after-${version}`)).at).toBeLessThanOrEqual(Date.now())
  for (const [from, to] of [
    [first, 'ahead'],
    [ahead, 'first'],
  ] as const)
    expect(await run(from, 'query', 'uptime', '--timeout', '2s')).toContain(to)

  const dir = join(box.dir, version)
  mkdirSync(dir)
  writeFileSync(join(dir, 'version'), version)
  await run(ahead, 'image', 'build', dir, '--name', 'app', '--version', version)
  await run(
    ahead,
    'rollout',
    'start',
    '--layer',
    'app',
    '--image',
    `app:${version}`,
    '--expires',
    '30m',
    '--min-healthy',
    '300ms',
  )
  await eventually('the health report to arrive', async () => {
    const member = (await first.json<MembersResult>('members')).members.find(({ name }) => name === 'ahead')
    return member?.health === 'passing' && member.layers[0]?.version === `app:${version}`
  })
  for (const { status, since } of (await ahead.json<MembersResult>('members')).members) {
    expect(status).toBe('alive')
    expect(since).toBeLessThanOrEqual(Date.now())
  }
  for (const daemon of [first, ahead]) expect(await clockFindings(daemon)).toMatch(/^[^\n]*within [^\n]*$/)
}

test('a daemon started with its clock two hours fast loses no event, and recovers once it is corrected', async () => {
  expect((await fire('meanwhile')).at).toBeGreaterThan(Date.now() + HOUR)
  shift(0)
  await expectRecovery('v1')
})

test('a daemon recovers if its skewed clock is corrected while it is stopped', async () => {
  shift(2 * HOUR)
  await fire('ahead-again')
  ahead.kill('SIGTERM')
  await ahead.exited()
  shift(0)
  ahead = await ahead.restart()
  await expectRecovery('v2')
})

test('doctor reports a clock that was wrongly set back', async () => {
  shift(-2 * HOUR)
  await expect.poll(() => clockFindings(ahead), { timeout: 20_000, interval: 2_000 }).toMatch(/plans expire .* early/)
})
