import { execFile, execFileSync, spawn } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { ROOT } from '../../../packaging/project.ts'
import type { MembersResult } from '../../../protocol/index.ts'
import { eventually } from '../../support/wait.ts'
import { type Lab, LOGS, openLab } from '../lab.ts'
import { buildSystem } from '../systems.ts'
import { changeFiles, FAULTS, rootOf } from '../variants.ts'
import { BOOT_SECONDS, sendToMonitor } from '../vm.ts'

// Runs the steps of examples/instance/README.md. Each test depends on the state left by the previous test.

const EXAMPLE = join(ROOT, 'examples/instance')
const POLL = { seconds: BOOT_SECONDS, everyMs: 1000 }
const env = { ...process.env, ACCEL: 'tcg' }

let lab: Lab
let pool: string
let nextPort = 18_080

async function onHost(...command: string[]): Promise<string> {
  const [program = '', ...args] = [...lab.host.within, ...command]
  const { stdout } = await promisify(execFile)(program, args, { env }).catch(error => {
    throw new Error(`${error.message}${error.stdout}`)
  })
  return stdout.trim()
}

const poolCommand = (...args: string[]) => onHost(join(EXAMPLE, 'pool'), pool, ...args)

async function vms(): Promise<{ name: string; pid: string }[]> {
  const rows = (await poolCommand('list')).split('\n').filter(Boolean)
  return rows.map(row => ({ name: row.split(' ')[0]!, pid: row.split(' ')[1]! }))
}

/** Checks whether a process is running. Uses /proc/PID/cwd, which is already gone for a zombie process. */
const isRunning = (pid: string): boolean => existsSync(`/proc/${pid}/cwd`)

const member = async (name: string) =>
  (await lab.ops.json<MembersResult>('members')).members.find(found => found.name === name)

/** Forwards a port to the VM's web server, and returns a function that fetches its page. */
async function pageOf(name: string): Promise<() => Promise<string>> {
  const port = nextPort++
  await sendToMonitor(join(pool, 'vms', name, 'monitor.sock'), `hostfwd_add net tcp:127.0.0.1:${port}-:8080`)
  return () => onHost('curl', '-fsS', '--noproxy', '*', '--max-time', '30', `http://127.0.0.1:${port}/`)
}

async function surge(version: string, deadline: string) {
  await lab.ops.json('image', 'build', join(pool, 'disks', version, 'image'), '--name', 'web', '--version', version)
  return lab.ops.ctl(
    ...['rollout', 'start', '--group', 'web', '--layer', 'host', '--image', `web:${version}`, '--strategy', 'surge'],
    ...['--min-healthy', '5s', '--deadline', deadline, '--timeout', '12m'],
  )
}

beforeAll(async () => {
  lab = await openLab()
  pool = join(lab.dir, 'pool')
})

afterAll(async () => {
  if (lab === undefined) return
  if (existsSync(join(pool, 'logs'))) cpSync(join(pool, 'logs'), LOGS, { recursive: true })
  await lab.close()
})

test('Packer builds two versions of the host image', async () => {
  const base = await buildSystem({ packages: ['openssh-server', 'busybox'], overlays: [join(EXAMPLE, 'base')] })
  for (const version of ['1', '2']) await onHost(join(EXAMPLE, 'build'), base.disk, pool, version)

  const root = rootOf(join(pool, 'disks/2/disk.img'))
  const debugfs = (request: string) => onHost('debugfs', '-R', request, root)
  expect(await debugfs('cat /srv/www/index.html')).toBe('version 2')
  expect(await debugfs('ls /etc/ssh')).not.toContain('ssh_host_')
})

test('two launches with the same name start only one VM, which joins the fleet and serves HTTP', async () => {
  const [program = '', ...args] = [...lab.host.within, join(EXAMPLE, 'pool'), pool, 'serve']
  const sshd = spawn(program, args, { env, stdio: ['ignore', 'ignore', 'pipe'] })
  let said = ''
  sshd.stderr.on('data', chunk => (said += chunk))
  await eventually('sshd to listen', () => said.includes('Server listening'), { seen: () => said })
  writeFileSync(join(pool, 'invite'), (await lab.ops.ctl('invite', '--group', 'web')).stdout)

  await Promise.all([poolCommand('launch', 'web', '1'), poolCommand('launch', 'web', '1')])
  expect(await vms()).toMatchObject([{ name: 'web' }])
  await eventually('web to join', async () => (await member('web'))?.status === 'alive', POLL)
  expect(await (await pageOf('web'))()).toBe('version 1')
})

test("the VMs' SSH key allows only the launch and terminate commands, and only with valid names", async () => {
  const ask = (...request: string[]) =>
    onHost(
      ...['ssh', '-n', '-F', '/dev/null', '-p', '2222', '-i', join(pool, 'guest/key'), '-o', 'BatchMode=yes'],
      ...['-o', 'HostKeyAlias=pool', '-o', `UserKnownHostsFile=${join(pool, 'guest/known_hosts')}`, '127.0.0.1'],
      ...request,
    )
  await expect(ask('list')).rejects.toThrow('only for launch and terminate')
  await expect(ask('terminate', '../disks')).rejects.toThrow('only lower-case letters')
  await expect(ask('launch', 'other', '9')).rejects.toThrow('has no disk 9')
  await ask('terminate', 'never-launched')
  expect(await vms()).toMatchObject([{ name: 'web' }])
})

test('a surge rollout replaces the VM and terminates the old qemu process', async () => {
  const [old] = await vms()
  const { code, stdout, stderr } = await surge('2', '6m')
  expect(code, stdout + stderr).toBe(0)

  await eventually('the old qemu to end', () => !isRunning(old!.pid), POLL)
  const left = await vms()
  expect(left).toMatchObject([{ name: expect.stringMatching(/^web-[0-9a-f]{6}$/) }])
  expect(await (await pageOf(left[0]!.name))()).toBe('version 2')
  expect(await member(left[0]!.name)).toMatchObject({ status: 'alive', layers: [{ version: 'web:2' }] })
  expect((await member('web'))?.status).toBe('left')
})

test('terminates a replacement VM that panics, and keeps the old host serving', async () => {
  const bad = join(pool, 'disks/3')
  mkdirSync(join(bad, 'image'), { recursive: true })
  writeFileSync(join(bad, 'image/disk-name'), '3\n')
  execFileSync('cp', ['--sparse=always', join(pool, 'disks/2/disk.img'), bad])
  changeFiles(rootOf(join(bad, 'disk.img')), FAULTS.panic, lab.dir)
  const [old] = await vms()
  const page = await pageOf(old!.name)

  const rollout = surge('3', '90s')
  const successor = await eventually('a successor', async () => (await vms()).find(vm => vm.name !== old!.name), POLL)
  const log = join(pool, 'logs', `${successor.name}.log`)
  await eventually('the successor to panic', () => readFileSync(log, 'utf8').includes('Kernel panic'), POLL)
  expect(await page()).toBe('version 2')

  const { code, stdout, stderr } = await rollout
  expect(code, stdout + stderr).toBe(3)
  expect(stdout + stderr).toContain(`${successor.name}, has not joined`)
  await eventually("the successor's qemu to end", () => !isRunning(successor.pid), POLL)
  expect(await vms()).toEqual([old])
  expect(await page()).toBe('version 2')
  expect(await member(old!.name)).toMatchObject({ status: 'alive', layers: [{ version: 'web:2' }] })
})
