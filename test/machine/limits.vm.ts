import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { generateKeyPair } from '../../protocol/index.ts'
import { deploy, expectExit, writeFiles } from '../process/deploy/fleet.ts'
import { eventually } from '../support/wait.ts'
import { GROUP, type Lab, openLab } from './lab.ts'
import type { Vm } from './vm.ts'

const CGROUP = '/sys/fs/cgroup/system.slice/fleetd-programs.service/app-hog'
const DATA = '/var/lib/fleetd/data/hog'
const WEB_PORT = 7980
const POLL = { timeout: 600_000, interval: 2_000 }

/**
 * A Perl program that is controlled by files in its data directory: it allocates 200 MB if `eat` exists, and busy-loops
 * if `spin` exists.
 */
const HOG = `
chdir $ENV{FLEET_DATA};
open my $pid, '>', 'pid'; print $pid $$; close $pid;
while (1) {
  push @kept, map { 'x' x 1e6 } 1 .. 200 if @ARGV || unlink 'eat';
  sleep 1 unless -e 'spin';
}
`

let lab: Lab
let vm: Vm

beforeAll(async () => {
  lab = await openLab()
  vm = await lab.boot('m1')
  // Enable the systemd sandbox, which makes cgroups read-only. The example disables the sandbox, but new installations
  // use it. The sandbox also hides the disks, so remove the example's machine layer from the configuration.
  await vm.run(`set -e
    printf 'group: ${GROUP}\\nlogFormat: pretty\\n' >/run/fleetd.yaml
    mount --bind /run/fleetd.yaml /etc/fleetd/fleetd.yaml
    mkdir -p /run/systemd/system/fleetd.service.d
    ln -s /dev/null /run/systemd/system/fleetd.service.d/01-unconfined.conf
    systemctl daemon-reload`)
  await restartDaemon()
  expect(await vm.run('systemctl show --value -p ProtectControlGroups fleetd')).toBe('yes')
})
afterAll(() => lab?.close())

async function restartDaemon(): Promise<void> {
  await vm.run('systemctl restart fleetd', 600)
  const isConnected = async (): Promise<boolean> =>
    /ops .*alive/.test(await vm.run('fleetctl members', 120)) && (await lab.member('m1'))?.status === 'alive'
  await eventually('the daemon to reconnect', isConnected, { seconds: 600, everyMs: 2_000 })
}

function release(command: string, resources: object | undefined) {
  const file = { name: 'hog', run: { command, resources }, rollout: { minHealthy: '20s', deadline: '5m' } }
  const source = writeFiles(join(lab.dir, 'hog'), { 'hog.pl': HOG })
  return deploy(lab.ops, source, file, '--group', GROUP, '--no-copy', '--timeout', '10m')
}

const pid = (): Promise<string> => vm.run(`cat ${DATA}/pid`)
const status = async (): Promise<string> => (await lab.ops.ctl('status', 'hog')).stdout
const LIMITS = { memory: '32M', cpus: 0.25 }

test('a program runs within its limits, and cannot raise them', async () => {
  const done = await release('cd . && perl hog.pl', LIMITS)
  expectExit(done, 0)
  expect(done.stderr + (await status())).not.toContain('cannot enforce')
  expect((await vm.run(`cat ${CGROUP}/cgroup.procs`)).split('\n')).toContain(await pid())
  expect(await vm.run(`cat ${CGROUP}/cpu.max`)).toBe('25000 100000')
  const raise = `setpriv --reuid=65534 --regid=65534 --clear-groups sh -c 'echo max >${CGROUP}/memory.max'`
  expect((await vm.attempt(raise)).output).toContain('Permission denied')
})

test('throttles a busy program to its CPU limit', async () => {
  const usage = `sed -n 's/^usage_usec //p' ${CGROUP}/cpu.stat`
  const used = await vm.run(`touch ${DATA}/spin; sleep 2; ${usage}; sleep 10; ${usage}; rm ${DATA}/spin`, 120)
  const [before = 0, after = 0] = used.split('\n').map(Number)
  expect((after - before) / 10e6).toBeGreaterThan(0.05)
  expect((after - before) / 10e6).toBeLessThan(0.35)
})

test('resource limits survive a daemon restart, and status reports a later OOM kill', async () => {
  const before = await pid()
  await restartDaemon()
  expect(await vm.run(`cat ${CGROUP}/cgroup.procs`)).toContain(before)
  await vm.run(`touch ${DATA}/eat`)
  await expect.poll(status, POLL).toMatch(/hog on m1: the program ran out of memory .* ago/)
  await expect.poll(pid, POLL).not.toBe(before)
})

test('deploy reports the OOM kill of a release that exceeds its memory limit', async () => {
  const failed = await release('cd . && perl hog.pl at-once', LIMITS)
  expectExit(failed, 3)
  expect(failed.stdout).toContain('m1: the program ended (out of memory, SIGKILL)')
  expect(failed.stderr).toMatch(/m1 failed: .*out of memory/)
})

test('a release without limits leaves no cgroup', async () => {
  expectExit(await release('perl hog.pl', undefined), 0)
  expect((await vm.attempt(`test -e ${CGROUP}`)).code).toBe(1)
})

test('an app with a deployer key keeps its limits, and gets no connections on the ports of the host', async () => {
  await lab.ops.json(
    'policy',
    'edit',
    '--add-deployer',
    generateKeyPair().publicKey,
    '--apps',
    'hog',
    '--groups',
    GROUP,
  )
  await expect.poll(() => vm.run('fleetctl policy show', 120), POLL).toContain('hog')
  // The daemon's web page listens on this port too, but only on IPv4.
  const listen = `perl -MIO::Socket::IP -e 'sleep 1 until -e "$ENV{FLEET_DATA}/listen"; $s = IO::Socket::IP->new(LocalHost => "::1", LocalPort => ${WEB_PORT}, Listen => 9); sleep'`
  expectExit(await release(`${listen} & perl hog.pl`, LIMITS), 0)
  expect(await status()).not.toContain('cannot')
  const nested = CGROUP.replace('app-hog', 'restricted-hog/app-hog')
  expect((await vm.run(`cat ${nested}/cgroup.procs`)).split('\n')).toContain(await pid())
  expect(await vm.run(`cat ${nested}/cpu.max`)).toBe('25000 100000')

  await vm.run(`touch ${DATA}/listen`)
  await expect.poll(status, POLL).toMatch(/belongs\s+to\s+the\s+host/)
  const connect = (address: string) => vm.attempt(`bash -c 'exec 3<>/dev/tcp/${address}/${WEB_PORT}'`)
  expect((await connect('::1')).output).toContain('Connection refused')
  expect((await connect('127.0.0.1')).code).toBe(0)
})
