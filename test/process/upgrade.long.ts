import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleAgent } from '../../build.mjs'
import type { MemberView } from '../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { disruptions, mostAtOnce } from '../support/disruptions.ts'
import { eventually } from '../support/wait.ts'

// Tests `fleetctl upgrade` on daemons that run under the launcher with no agent layer configured. The tests run in
// order.

const LAUNCHER = resolve(import.meta.dirname, '../../dist/fleetd-launcher')
const GROUPS = ['web', 'web', 'db']
const NEXT = '9.0.0'

let box: Sandbox
let daemons: Daemon[]
let first: Daemon
let programs: string[]

const members = async (): Promise<MemberView[]> => (await first.json<{ members: MemberView[] }>('members')).members
const versions = async (): Promise<string[]> => (await members()).map(({ version }) => version)
const upgrade = (...args: string[]): Promise<CtlResult> =>
  first.ctl('upgrade', '--min-healthy', '200ms', '--deadline', '30s', ...args)
/** Returns the pids of all app processes started so far, one for each start. */
const starts = (): string[] => readFileSync(join(box.dir, 'starts'), 'utf8').trim().split('\n')

function packageOf(version: string, daemon?: string): string {
  const directory = join(box.dir, `fleetd-${version}`)
  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'package.json'), JSON.stringify({ type: 'module', version }))
  if (daemon !== undefined) writeFileSync(join(directory, 'fleetd.js'), `#!/bin/sh\n${daemon}\n`, { mode: 0o755 })
  return directory
}

beforeAll(async () => {
  box = await sandbox()
  daemons = await box.fleet(GROUPS.length, index => ({
    group: GROUPS[index]!,
    within: [LAUNCHER, join(box.dir, `n${index}`, 'layers/agent')],
    layers: { app: { driver: 'process', command: ['sh', '-c', `echo $$ >> ${box.dir}/starts; exec sleep 3600`] } },
  }))
  first = daemons[0]!
  await eventually('three members', async () => (await members()).length === GROUPS.length)
  mkdirSync(join(box.dir, 'app'))
  writeFileSync(join(box.dir, 'app/version'), 'v1')
  await first.json('image', 'build', join(box.dir, 'app'), '--name', 'app', '--version', 'v1')
  const rollout = [
    'rollout',
    'start',
    '--group',
    'web',
    '--layer',
    'app',
    '--image',
    'app:v1',
    '--min-healthy',
    '200ms',
  ]
  expect(await first.ctl(...rollout)).toMatchObject({ code: 0 })
  programs = starts()
})
afterAll(() => box?.close())

async function expectNoAgentLayer(): Promise<void> {
  await eventually('only the app layer', async () => (await members()).every(({ layers }) => layers.length === 1))
  expect((await members()).map(({ health }) => health)).toEqual(['passing', 'passing', 'unknown'])
  expect((await first.ctl('status')).stdout).not.toMatch(/^agent /m)
}

test('does not list fleetd itself as a layer before its first upgrade', expectNoAgentLayer)

test('upgrading to the already installed version is a no-op', async () => {
  const { code, stdout } = await upgrade(packageOf((await versions())[0]!, 'exit 9'))
  expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining('nothing to do') })
})

test('rejects a package for the wrong architecture and lists the affected hosts', async () => {
  const directory = packageOf('8.0.0', 'exit 9')
  writeFileSync(join(directory, 'node'), Buffer.from('7f454c460201010000000000000000000200f300', 'hex'))
  const { code, stderr } = await upgrade(directory)
  expect(stderr).toContain(`n0, n1: the host is ${process.arch} but the package is for riscv64`)
  expect(code).toBe(5)
})

test('if the first upgrade fails, the host reverts to the original fleetd and the next group is skipped', async () => {
  const before = await versions()
  const { code, stdout, stderr } = await upgrade(packageOf('8.0.1', 'exit 9'))
  expect(stderr).toContain('it exited 3 times')
  expect(stdout).toContain(`fleetd ${before[0]} runs on n0, n1, n2`)
  expect(stdout).not.toContain('web generation')
  expect(code).toBe(3)
  await expectNoAgentLayer()
})

test('upgrading from a tarball updates every group one host at a time, without restarting any program', async () => {
  await bundleAgent(packageOf(NEXT), { version: NEXT })
  execFileSync('tar', ['-czf', 'next.tar.gz', `fleetd-${NEXT}`], { cwd: box.dir })
  const watched = disruptions(daemons)
  watched.forget()
  const { code, stdout, stderr } = await upgrade(join(box.dir, 'next.tar.gz'))
  // The only permitted notice, which fleetctl prints if the copy takes over two seconds.
  const copying = /^Copying fleetd:9\.0\.0 to n\d before the rollout starts; --no-copy skips this\.\n/gm
  expect({ code, stderr: stderr.replace(copying, '') }).toEqual({ code: 0, stderr: '' })
  expect(stdout).toMatch(/fleetd 9.0.0 runs on n0, n1, n2\n$/)
  expect(stdout).not.toMatch(/write-off|force-leave|recover|reboot/)
  expect(watched.list()).toHaveLength(GROUPS.length)
  expect(mostAtOnce(watched.list())).toBe(1)
  expect(starts()).toEqual(programs)
  for (const pid of programs) process.kill(Number(pid), 0)
})

test('upgrading from a copy of the running version is a no-op, and a downgrade is rejected', async () => {
  cpSync(packageOf(NEXT), join(box.dir, 'copy'), { recursive: true })
  expect(await upgrade(join(box.dir, 'copy'))).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('nothing to do'),
  })
  expect(await upgrade(packageOf('8.0.2', 'exit 9'))).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('newer'),
  })
})

test('if an upgrade fails after an earlier one succeeded, the daemon reverts to the last good version', async () => {
  expect(await upgrade(packageOf('9.0.1', 'exit 9'), '--group', 'web')).toMatchObject({ code: 3 })
  expect(await versions()).toEqual([NEXT, NEXT, NEXT])
  expect(starts()).toEqual(programs)
})
