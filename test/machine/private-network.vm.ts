import { execFile, execFileSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { GROUP, type Lab, openLab } from './lab.ts'
import { installedSystem, type System } from './systems.ts'
import { changeFiles, rootOf } from './variants.ts'
import { BOOT_SECONDS, type Vm } from './vm.ts'

// Runs the private network on two machines with Debian's kernel. `front` is the example as it is, and `back` has the
// unit's sandbox, as a new installation of the package does. Each test depends on the state left by the previous test.

const [DB_PORT, SERVICE_PORT] = [5432, 9000]
const SOON = { timeout: BOOT_SECONDS * 1000, interval: 1000 }
const NO_ANSWER = 'no answer'
const AS_NOBODY = 'setpriv --reuid=nobody --regid=nogroup --clear-groups'

/** Prints what a server says. A name that does not resolve is an error, so that it cannot pass for isolation. */
const ASK = `use IO::Socket::INET;
  my $address = inet_aton($ARGV[0]) or die "cannot resolve $ARGV[0]";
  my $server = IO::Socket::INET->new(PeerAddr => inet_ntoa($address), PeerPort => $ARGV[1], Timeout => 5);
  print $server ? scalar <$server> : "${NO_ANSWER}"`

let lab: Lab
let front: Vm
let back: Vm

beforeAll(async () => {
  lab = await openLab()
})
afterAll(() => lab?.close())

/** Copies the example's disk, and puts it in the root mode. The machine layer goes, because the sandbox hides disks. */
async function sandboxedSystem(): Promise<System> {
  const system = await installedSystem()
  const disk = join(lab.dir, 'sandboxed.img')
  execFileSync('cp', ['--sparse=always', system.disk, disk])
  const changes = {
    '/usr/lib/systemd/system/fleetd.service.d/01-unconfined.conf': null,
    '/etc/fleetd/fleetd.yaml': stringify({ group: GROUP, logFormat: 'pretty' }),
  }
  changeFiles(rootOf(disk), changes, lab.dir)
  return { ...system, disk }
}

async function fleetctl(command: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await lab.ops.ctl(command, '--group', GROUP, ...args)
  if (code !== 0) throw new Error(`fleetctl ${command} exited with ${code}: ${stdout}${stderr}`)
  return stdout.trim()
}

/** Deploys a server that answers with its app's name. That is also the name of its service, on `SERVICE_PORT`. */
async function deploy(stack: string, name: string, vm: Vm): Promise<void> {
  const app = `${stack}-${name}`
  const dir = join(lab.dir, app)
  cpSync(join(import.meta.dirname, 'private-app'), dir, { recursive: true })
  const run = {
    command: ['/usr/bin/perl', 'server.pl', app, `${DB_PORT}`, `${SERVICE_PORT}`],
    services: { [app]: { port: SERVICE_PORT } },
    checks: [{ tcp: `\${FLEET_PRIVATE_ADDRESS}:${DB_PORT}`, interval: '3s', timeout: '10s' }],
  }
  const rollout = { minHealthy: '1s', deadline: '3m' }
  const file = { stack, name, source: '.', placement: { hosts: [vm.name] }, run, rollout }
  writeFileSync(join(dir, 'deploy.yaml'), stringify(file))
  await fleetctl('deploy', dir, '--no-copy', '--timeout', '10m')
}

const askFromApp = (app: string, host: string, port: number): Promise<string> =>
  fleetctl('run', app, '--', 'perl', '-e', ASK, host, `${port}`)

const askFromMachine = (vm: Vm, host: string, port: number, prefix = ''): Promise<string> =>
  vm.run(`${prefix} perl -e '${ASK}' ${host} ${port}`)

async function askFromOutside(host: string, port: number): Promise<string> {
  const [program = '', ...args] = [...lab.host.within, 'perl', '-e', ASK, host, `${port}`]
  return (await promisify(execFile)(program, args)).stdout.trim()
}

const shopDbAddress = (): Promise<string> =>
  back.run('getent ahostsv4 instances.db.shop.stack.fleet | head -n 1 | cut -d" " -f1')

async function expectKernelWireGuard(vm: Vm): Promise<void> {
  // The interface of wireguard-go has the kind `tun`.
  expect(JSON.parse(await vm.run('ip -details -json link show fleetd-wg'))).toMatchObject([
    { linkinfo: { info_kind: 'wireguard' } },
  ])
  expect(await vm.run('cat /sys/module/wireguard/initstate')).toBe('live')
  expect(await vm.attempt('pgrep -x wireguard-go')).toEqual({ code: 1, output: '' })
  expect(await vm.run('wg show fleetd-wg transfer')).toMatch(/^\S+\t[1-9]\d*\t[1-9]\d*$/)
}

async function expectOwnDatabases(): Promise<void> {
  await expect.poll(() => askFromApp('shop-web', 'db', DB_PORT), SOON).toBe('shop-db')
  await expect.poll(() => askFromApp('blog-web', 'db', DB_PORT), SOON).toBe('blog-db')
}

/** Each client that is shut out first reaches something else on `back`, which shows that it has a path there. */
async function expectIsolation(): Promise<void> {
  const db = await shopDbAddress()
  expect(await askFromApp('shop-web', db, DB_PORT)).toBe('shop-db')
  const clients: Record<string, (port: number) => Promise<string>> = {
    'another stack on another host': port => askFromApp('blog-db', db, port),
    'another stack on the same host': port => askFromApp('blog-web', db, port),
    'root on another host': port => askFromMachine(front, db, port),
    'another user on the same host': port => askFromMachine(back, db, port, AS_NOBODY),
  }
  for (const [client, ask] of Object.entries(clients)) {
    expect(await ask(SERVICE_PORT), client).toBe('shop-db')
    expect(await ask(DB_PORT), client).toBe(NO_ANSWER)
  }
  const lanAddress = /\b10\.77\.0\.\d+/.exec(await back.run('hostname -I'))![0]
  lab.host.run('ip', 'route', 'replace', db, 'via', lanAddress)
  lab.host.run('perl', '-MIO::Socket::INET', '-e', `IO::Socket::INET->new("${lanAddress}:7946") or die $!`)
  for (const port of [SERVICE_PORT, DB_PORT]) expect(await askFromOutside(db, port), 'an outsider').toBe(NO_ANSWER)
}

test('two machines join under the packaged unit, and have not loaded WireGuard yet', async () => {
  front = await lab.boot('front', { network: 'bridge' })
  back = await lab.boot('back', { network: 'bridge', system: await sandboxedSystem() })
  expect(await front.run('/usr/share/fleetd/set-mode')).toBe('unconfined')
  expect(await back.run('/usr/share/fleetd/set-mode')).toBe('root')
  expect(await back.run('systemctl show --value --property ProtectKernelModules fleetd')).toBe('yes')
  for (const vm of [front, back]) {
    expect(await vm.run('systemctl is-system-running --wait || systemctl --failed')).toBe('running')
    expect(await vm.run('/usr/share/fleetd/missing-packages')).toBe('')
    expect(await vm.run('ls /sys/module')).not.toContain('wireguard')
  }
})

test("each stack's app reaches its own db by name, on the other machine", async () => {
  await deploy('shop', 'db', back)
  await deploy('shop', 'web', front)
  await deploy('blog', 'db', front)
  await deploy('blog', 'web', back)
  await expectOwnDatabases()
  expect(await askFromApp('blog-db', `shop-db.service.${GROUP}.fleet`, SERVICE_PORT)).toBe('shop-db')
})

test("the tunnel is the kernel's WireGuard", async () => {
  for (const vm of [front, back]) await expectKernelWireGuard(vm)
})

test('other stacks and users reach only services, and an outsider reaches nothing', expectIsolation)

test('the network returns after one machine reboots and the other loses power', async () => {
  const address = await shopDbAddress()
  const printed = [front, back].map(vm => vm.console().length)
  await front.run('systemd-run --on-active=1 systemctl reboot')
  await back.reset()
  for (const [at, vm] of [front, back].entries()) await vm.prints('fleetd ready', { after: printed[at]! })
  await expectOwnDatabases()
  expect(await shopDbAddress()).toBe(address)
  for (const vm of [front, back]) {
    expect(vm.boots()).toEqual(['root-a', 'root-a'])
    await expectKernelWireGuard(vm)
  }
  await expectIsolation()
})

test('neither daemon has reported a fault of the network', () => {
  for (const vm of [front, back]) expect(vm.console()).not.toContain('the private network is broken')
})
