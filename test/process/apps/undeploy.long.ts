import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { isRunning } from '../../compat/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, IMPATIENT, untilAlive, webFleet, writeFiles } from '../deploy/fleet.ts'
import { deployOf, POLL, type ReleaseOptions, running, startsOf } from './support.ts'

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
})
afterAll(() => box?.close())

const ctl = (...args: string[]) => hosts[0].ctl(...args)
const deploy = (app: string, version: string, options: ReleaseOptions) => ctl(...deployOf(box, app, version, options))

test('an earlier undeploy --purge does not delete app data that is later restored from a backup', async () => {
  expectExit(await deploy('db', 'v1', { placement: { hosts: ['n1'] } }), 0)
  expectExit(await ctl('undeploy', 'db', '--purge'), 0)
  const backups = hosts.map(({ dir }) => join(writeFiles(join(dir, 'data/db'), { backup: 'rows' }), 'backup'))

  hosts[1] = await hosts[1]!.restart()
  await untilAlive(hosts[0], 3)
  expectExit(await ctl('node', 'replace', 'n1', '--reason', 'routine'), 0)
  expect(backups.filter(existsSync)).toEqual(backups)
  expectExit(await deploy('db', 'v2', { check: 'false', rollout: IMPATIENT }), 3)
  await expect.poll(async () => (await ctl('status')).stdout, POLL).not.toContain('db')
  expectExit(await deploy('db', 'v3', {}), 0)
  expect(backups.filter(existsSync)).toEqual(backups)

  expectExit(await ctl('undeploy', 'db', '--purge'), 0)
  expect(backups.filter(existsSync)).toEqual([])
})

test.skipIf(lacks('root', 'mount'))('undeploy --purge names a file that it cannot delete, and retries', async () => {
  expectExit(await deploy('files', 'v1', { placement: { hosts: ['n1'] } }), 0)
  const locked = writeFiles(join(hosts[1]!.dir, 'data/files/locked'), { rows: 'rows' })
  execFileSync('mount', ['--bind', '--read-only', locked, locked])
  const purge = ctl('undeploy', 'files', '--purge')
  try {
    await purge.prints('n1: cannot delete')
    await purge.prints(locked)
    expect(hosts[1]!.log()).toContain('cannot delete')
  } finally {
    execFileSync('umount', [locked])
  }
  expectExit(await purge, 0)
  expect(existsSync(locked)).toBe(false)
})

test('can move or undeploy an app whose only host is down', async () => {
  for (const app of ['queue', 'cache']) expectExit(await deploy(app, 'v1', { placement: { hosts: ['n2'] } }), 0)
  const [{ pid }] = startsOf(hosts[2]!, 'queue') as [{ pid: number; version: string }]
  hosts[2]!.kill('SIGKILL')
  await hosts[2]!.exited()
  await expect.poll(async () => (await ctl('members', '--status', 'failed')).stdout, POLL).toContain('n2')
  expectExit(await deploy('cache', 'v1', { placement: { hosts: ['n1'] } }), 0)
  expectExit(await ctl('undeploy', 'queue', '--purge'), 0)

  hosts[2] = await hosts[2]!.restart()
  await expect.poll(() => existsSync(join(hosts[2]!.dir, 'data/queue')), POLL).toBe(false)
  expect(isRunning(pid)).toBe(false)
  await expect.poll(() => hosts.map(host => running([host], 'cache')), POLL).toEqual([[], ['v1'], []])
})

test('a deploy succeeds with a warning if a host has just stopped responding', async () => {
  hosts[2]!.kill('SIGSTOP')
  const result = await deploy('shop', 'v1', {})
  expectExit(result, 0)
  expect(result.stderr).toContain('warning: n2: ')
  hosts[2]!.kill('SIGCONT')
  await expect.poll(() => running(hosts, 'shop'), POLL).toEqual(['v1', 'v1', 'v1'])
})
