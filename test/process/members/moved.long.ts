import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { deployOf, gate, POLL, running } from '../apps/support.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

// Restarts a host in another group while it has state that belongs to its old group. The tests run in order.

const FLAGS = ['--fleetlock', '127.0.0.1:0']

let box: Sandbox
let voter: Daemon
let mover: Daemon

beforeAll(async () => {
  box = await sandbox()
  const hosts = await webFleet(box, 2, () => ({ flags: FLAGS }))
  voter = hosts[0]
  mover = hosts[1]!
})
afterAll(() => box?.close())

const run = async (...args: string[]): Promise<void> => expectExit(await voter.ctl(...args), 0)
const permitsIn = async (group: string): Promise<string[]> =>
  (await voter.json<{ permits: { kind: string }[] }>('ledger', 'show', group)).permits.map(({ kind }) => kind)

async function moveTo(group: string): Promise<void> {
  mover = await mover.restart({ group })
  await eventually(`n1 to be listed in group ${group}`, async () => {
    const { members } = await voter.json<{ members: { name: string; group: string; status: string }[] }>('members')
    return members.some(member => member.name === 'n1' && member.group === group && member.status === 'alive')
  })
}

async function moveBack(): Promise<void> {
  await moveTo('web')
  await expect.poll(() => running([mover], 'shop'), POLL).toHaveLength(1)
  await eventually('shop to be healthy', async () => /2\/2 +2\/2/.test((await voter.ctl('status', 'shop')).stdout))
}

test('a host with an open hotfix and an unused consent starts, and keeps the edit as evidence', async () => {
  await run(...deployOf(box, 'shop', 'v1'))
  await run('hotfix', 'start', 'n1', '--layer', 'shop', '--ttl', '1h', '--reason', 'incident')
  await run('node', 'consent', 'n1')
  const slots = join(mover.dir, 'layers/shop/slots')
  const slot = readdirSync(slots).find(name => existsSync(join(slots, name, 'main.sh')))!
  writeFileSync(join(slots, slot, 'patch.txt'), 'edited')

  await moveTo('db')
  expect(running([mover], 'shop')).toEqual([])
  const kept = readdirSync(join(mover.dir, 'evidence')).map(name => join(mover.dir, 'evidence', name))
  expect(kept.map(file => readFileSync(file, 'utf8')).join()).toContain('patch.txt')
  await moveBack()
})

test('a drained host starts, stays drained, and moves its permit to its new group', async () => {
  await run('node', 'drain', 'n1', '--reason', 'moves')
  await run('taint', 'n1', '--reason', 'suspect')
  await moveTo('db')
  await expect.poll(() => permitsIn('web'), POLL).toEqual([])
  await expect.poll(() => permitsIn('db'), POLL).toEqual(['drain'])
  await run('node', 'undrain', 'n1')
  expect(await permitsIn('db')).toEqual([])
  await moveBack()
})

test('a host that holds a reboot permit starts, and releases it in its old group', async () => {
  const ask = async (what: string, group: string): Promise<number> => {
    const [, base] = /FleetLock is served at (http:\/\/[\d.:]+)/.exec(mover.log())!
    const body = JSON.stringify({ client_params: { id: 'zincati', group } })
    return (await fetch(`${base}/v1/${what}`, { method: 'POST', headers: { 'fleet-lock-protocol': 'true' }, body }))
      .status
  }
  await expect.poll(() => ask('pre-reboot', 'web'), POLL).toBe(200)
  await moveTo('db')
  await expect.poll(() => permitsIn('web'), POLL).toEqual([])
  await expect.poll(() => ask('steady-state', 'db'), POLL).toBe(200)
  await moveBack()
})

test('a host in the middle of an update starts, and the rollout ends without it', async () => {
  const healthy = gate(box, 'healthy')
  const check = `test "$FLEET_NODE_NAME" != n1 || ${healthy.isOpen}`
  const deploying = voter.ctl(...deployOf(box, 'shop', 'v2', { check, rollout: { deadline: '10m' } }))
  await expect.poll(() => running([mover], 'shop'), POLL).toEqual(['v2'])
  await moveTo('db')
  expectExit(await deploying, 0)
  expect(await permitsIn('web')).toEqual([])
  expect(running([mover], 'shop')).toEqual([])
  expect(readdirSync(join(mover.dir, 'state/intent'))).toEqual([])
  healthy.open()
  await moveBack()
})

test("a host that runs a job starts, and the job does not wait for the run's timeout", async () => {
  const jobs = { slow: { command: 'sleep 3000', schedule: '*/5 * * * * *' } }
  const file = { name: 'batch', group: 'web', run: { command: 'sleep 3600' }, placement: { hosts: ['n1'] }, jobs }
  expectExit(await deploy(voter, writeFiles(join(box.dir, 'batch'), { a: '' }), file, '--version', 'v1'), 0)
  await eventually('the job to start', () => mover.log().includes('job-started'))
  await moveTo('db')
  await expect.poll(async () => (await voter.ctl('jobs', 'batch')).stdout, POLL).toContain('was stopped')
})
