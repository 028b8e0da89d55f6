import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { deploy, expectExit, writeFiles } from '../process/deploy/fleet.ts'
import { GROUP, type Lab, openLab } from './lab.ts'
import type { Vm } from './vm.ts'

// The tests run in order.

const MEMORY_MIB = 256
const APPS = ['one', 'two', 'three', 'four', 'five']
const POLL = { timeout: 120_000, interval: 2_000 }

let lab: Lab
let vm: Vm
let daemonPid: string

const mainPid = (): Promise<string> => vm.run('systemctl show --value -p MainPID fleetd')

beforeAll(async () => {
  lab = await openLab()
  vm = await lab.boot('m1', { memoryMib: MEMORY_MIB })
  daemonPid = await mainPid()
})
afterAll(() => lab?.close())

function release(name: string, version: string, command = `echo ${name} ${version}; exec sleep 3600`) {
  const file = { name, run: { command }, rollout: { minHealthy: '3s', deadline: '5m' } }
  const source = writeFiles(join(lab.dir, name), { version })
  return deploy(lab.ops, source, file, '--group', GROUP, '--version', version, '--no-copy', '--timeout', '10m')
}

async function expectStarts(name: string, ...versions: string[]): Promise<void> {
  const starts = async () => (await lab.ops.ctl('logs', name, '--group', GROUP)).stdout.match(/\w+ v\d$/gm)
  await expect.poll(starts, POLL).toEqual(versions.map(version => `${name} ${version}`))
}

test('a host with 256 MiB and no swap deploys five apps', async () => {
  const kib = async (field: string) => Number(await vm.run(`awk '/^${field}:/ { print $2 }' /proc/meminfo`))
  expect(await kib('MemTotal')).toBeLessThanOrEqual(MEMORY_MIB * 1024)
  expect(await kib('SwapTotal')).toBe(0)
  for (const name of APPS) expectExit(await release(name, 'v1'), 0)
  for (const name of APPS) await expectStarts(name, 'v1')
})

test('it updates an app and rolls it back', async () => {
  expectExit(await release('one', 'v2'), 0)
  expectExit(await lab.ops.ctl('rollback', 'one', '--group', GROUP, '--timeout', '10m'), 0)
  await expectStarts('one', 'v1', 'v2', 'v1')
})

test('it rolls back a broken release by itself', async () => {
  expectExit(await release('two', 'v2', 'exit 1'), 3)
  await expectStarts('two', 'v1', 'v1')
})

test('nothing ran out of memory', async () => {
  expect(await vm.run('grep ^oom_kill /proc/vmstat')).toBe('oom_kill 0')
  expect(await mainPid()).toBe(daemonPid)
  expect(await vm.run('grep -salxz 3600 /proc/[0-9]*/cmdline | xargs grep -salxz sleep | wc -l')).toBe(`${APPS.length}`)
})
