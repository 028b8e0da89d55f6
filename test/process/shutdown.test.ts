import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { expectExit, webFleet, writeFiles } from './deploy/fleet.ts'

// Host n1 shuts down and boots while n0 observes. The program and hooks on n1 log their steps to a journal file. The
// tests create flag files to make hooks and checks block or fail.

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
const file = (name: string, at = 1): string => join(box.dir, `n${at}.${name}`)

function layerOf(at: number) {
  const note = (what: string): string => `echo ${what} >> ${file('journal', at)}`
  const has = (flag: string): string => `test -e ${file(flag, at)}`
  return {
    driver: 'process',
    command: ['sh', '-c', `trap '${note('stop')}; exit' TERM; ${note('start')}; sleep 3600 & wait`],
    checks: [{ name: 'up', exec: `! ${has('slow')}`, interval: '500ms', timeout: '5s', failures: 1 }],
    hooks: {
      drain: `${note('drain')}; while ${has('hold')}; do sleep 0.05; done; ! ${has('no-drain')}`,
      undrain: `! ${has('no-undrain')} && ${note('undrain')}`,
    },
  }
}

const journal = (): string[] =>
  existsSync(file('journal')) ? readFileSync(file('journal'), 'utf8').trim().split('\n') : []
const forget = (): void => rmSync(file('journal'), { force: true })
const set = (flag: string): void => writeFileSync(file(flag), '')
const clear = (flag: string): void => rmSync(file(flag))

/** Returns n1's entry in n0's member list. */
async function seen() {
  type Member = { name: string; health: string; reason: string; services: { weight: number }[] }
  const { members } = await hosts[0].json<{ members: Member[] }>('members')
  return members.find(({ name }) => name === 'n1')!
}
const untilWeight = (weight: number) =>
  eventually(`weight ${weight}`, async () => (await seen()).services[0]?.weight === weight)

async function boot(): Promise<void> {
  hosts[1] = await hosts[1]!.restart()
}

async function shutDown() {
  const result = await hosts[1]!.ctl('shutdown')
  expect(await hosts[1]!.exited()).toBe(0)
  return result
}

async function fleetLock(what: 'pre-reboot' | 'steady-state'): Promise<{ status: number; text: string }> {
  const base = /FleetLock is served at (http:\/\/[\d.:]+)/.exec(hosts[1]!.log())![1]
  const body = JSON.stringify({ client_params: { id: 'zincati', group: 'web' } })
  const response = await fetch(`${base}/v1/${what}`, {
    method: 'POST',
    headers: { 'fleet-lock-protocol': 'true' },
    body,
  })
  return { status: response.status, text: await response.text() }
}

async function rollOut(version: string, ...flags: string[]) {
  const source = writeFiles(join(box.dir, version), { version })
  await hosts[0].json('image', 'build', source, '--name', 'shop', '--version', version)
  const plan = ['--layer', 'app', '--image', `shop:${version}`, '--min-healthy', '100ms', ...flags]
  expectExit(await hosts[0].ctl('rollout', 'start', ...plan), 0)
}

beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 2, at => ({
    flags: ['--fleetlock', '127.0.0.1:0'],
    layers: { app: layerOf(at) },
    services: { shop: { port: 8080, layer: 'app', weight: 5, drain: '100ms' } },
  }))
  await rollOut('v1', '--strategy', 'at-once')
  await untilWeight(5)
})
afterAll(() => box?.close())

test('restarting only the daemon leaves the app running and runs none of its hooks', async () => {
  forget()
  await boot()
  await untilWeight(5)
  expect(journal()).toEqual([])
})

test('a host drains on shutdown and returns to service on startup', async () => {
  set('hold')
  const done = shutDown()
  await untilWeight(0)
  await eventually('the drain hook', () => journal().length > 0)
  // A SIGTERM from the init system must not interrupt the shutdown.
  hosts[1]!.kill('SIGTERM')
  expect(journal()).toEqual(['drain'])
  clear('hold')
  expectExit(await done, 0)
  expect(journal()).toEqual(['drain', 'stop'])

  set('no-undrain')
  await boot()
  await eventually('the failure to be reported', async () => /after the shutdown: hook/.test((await seen()).reason))
  expect(await seen()).toMatchObject({ health: 'failing', services: [{ weight: 0 }] })
  clear('no-undrain')
  await untilWeight(5)
  expect(journal()).toEqual(['drain', 'stop', 'start', 'undrain'])
})

test('FleetLock allows a reboot only after a successful drain', async () => {
  forget()
  set('no-drain')
  expect(await fleetLock('pre-reboot')).toMatchObject({ status: 409, text: expect.stringMatching(/drain: exit 1/) })
  expect(journal()).toEqual(['drain', 'undrain'])
  expect(await hosts[0].json('ledger', 'show', 'web')).toMatchObject({ permits: [] })
  clear('no-drain')

  forget()
  expect((await fleetLock('pre-reboot')).status).toBe(200)
  expect(journal()).toEqual(['drain'])
  await untilWeight(0)
  expectExit(await shutDown(), 0)
  await boot()
  await untilWeight(5)
  expect(journal()).toEqual(['drain', 'stop', 'start', 'undrain'])
  await eventually('the permit to be released', async () => (await fleetLock('steady-state')).status === 200)
})

test('a host that an operator drained stays drained after a boot', async () => {
  expectExit(await hosts[0].ctl('node', 'drain', 'n1', '--reason', 'new disk'), 0)
  expectExit(await shutDown(), 0)
  forget()
  await boot()
  await eventually('the boot to be over', () => hosts[1]!.log().includes('shutdown-undrain'))
  expect(journal()).not.toContain('undrain')
  expectExit(await hosts[0].ctl('node', 'undrain', 'n1'), 0)
  await untilWeight(5)
})

test("a reboot during a rollout's soak period is not counted as a failure, but a later failed check is", async () => {
  const status = () => hosts[0].json<{ phase: string; failed: number }>('rollout', 'status')
  await rollOut('v2', '--strategy', 'at-once', '--analysis', '1h', '--detach')
  await eventually('the soak', async () => (await status()).phase === 'soaking')
  forget()
  set('no-drain')
  const { code, stderr } = await shutDown()
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining('layer app: hook drain: exit 1') })
  expect(journal()).toEqual(['drain', 'stop'])
  clear('no-drain')

  set('slow')
  await boot()
  await eventually('peers to see it starting', async () => /check up/.test((await seen()).reason))
  await eventually('it to know the plan', async () => /soak/.test((await hosts[1]!.ctl('rollout', 'status')).stdout))
  clear('slow')
  await untilWeight(5)
  expect(await status()).toMatchObject({ phase: 'soaking', failed: 0 })
  set('slow')
  await eventually('the failure to count', async () => (await status()).phase !== 'soaking')
})
