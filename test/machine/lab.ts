// The test environment for VMs: a network namespace with the operator's daemon, fleetctl and the qemu processes.
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../packaging/project.ts'
import { type Daemon, sandbox } from '../support/daemons.ts'
import { createWorld, type Host } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { installedSystem, type System } from './systems.ts'
import { type Changes, writeVariant } from './variants.ts'
import { BOOT_SECONDS, startVm, type Vm } from './vm.ts'

/** The group in the example's fleetd.yaml. */
export const GROUP = 'machines'
export const OPERATOR_ADDRESS = '10.77.0.1'
/** The directory that keeps the VM console logs and the log of the operator's daemon after a run. */
export const LOGS = join(ROOT, 'tmp/machine/logs')

const APP = join(import.meta.dirname, 'app')
const APP_PORT = 8080

export interface Member {
  readonly id: string
  readonly name: string
  readonly status: string
}

export interface BootOptions {
  /** The system to boot. Defaults to `installedSystem()`. */
  readonly system?: System
  /** `nat` uses qemu's NAT, as in the guide. `bridge` uses DHCP and lets the operator's daemon dial the machine. */
  readonly network?: 'nat' | 'bridge'
  /** Defaults to that of the example's `run` script. */
  readonly memoryMib?: number
}

export interface Lab {
  /** A temporary directory. */
  readonly dir: string
  readonly host: Host
  /** The operator's daemon, in the group `ops`. Its `ctl` and `json` run fleetctl. */
  readonly ops: Daemon
  invite(): Promise<string>
  member(name: string): Promise<Member | undefined>
  /** Boots a new machine, and waits until the operator's daemon lists it as alive. */
  boot(name: string, options?: BootOptions): Promise<Vm>
  /** Builds the image `os:VERSION` from `system`, or from a copy with `changes` applied. Returns the image's name. */
  publish(version: string, system: System, changes?: Changes): Promise<string>
  /** Deploys ./app to the machines, and waits until it is healthy. */
  deployApp(): Promise<void>
  /** Fetches the app's response: a random number that the app stored in its data directory on its first start. */
  askApp(vm: Vm): Promise<string>
  close(): Promise<void>
}

export async function openLab(): Promise<Lab> {
  const world = createWorld()
  const host = world.host('ops')
  host.run('sh', '-ec', `ip link add br0 type bridge; ip addr add ${OPERATOR_ADDRESS}/24 dev br0; ip link set br0 up`)
  const box = await sandbox()
  const ops = await box.start({
    name: 'ops',
    group: 'ops',
    init: true,
    within: host.within,
    listen: [`${OPERATOR_ADDRESS}:7946`],
    flags: ['--profile', 'lan'],
  })
  mkdirSync(LOGS, { recursive: true })
  const vms: Vm[] = []
  const appUrls = new Map<string, string>()
  let hasDhcp = false

  /** Sets up a machine's network, and returns the matching options for the example's `run` script. */
  const plug = (name: string, network: 'nat' | 'bridge'): string[] => {
    const index = appUrls.size
    if (network === 'nat') {
      appUrls.set(name, `http://127.0.0.1:${18_080 + index}/`)
      return ['--forward', `${18_080 + index}:${APP_PORT}`]
    }
    if (!hasDhcp) startDhcp(host, box.dir)
    hasDhcp = true
    appUrls.set(name, '')
    host.run('sh', '-ec', `ip tuntap add tap${index} mode tap; ip link set tap${index} master br0 up`)
    return ['--tap', `tap${index}`]
  }

  const lab: Lab = {
    dir: box.dir,
    host,
    ops,
    invite: async () => (await ops.json<{ token: string }>('invite', '--group', GROUP)).token,
    member: async name => (await ops.json<{ members: Member[] }>('members')).members.find(found => found.name === name),
    async boot(name, { system, network = 'nat', memoryMib } = {}) {
      const vm = await startVm(host, {
        name,
        disk: (system ?? (await installedSystem())).disk,
        invite: await lab.invite(),
        parent: join(box.dir, 'machines'),
        consoleFile: join(LOGS, `${name}.console`),
        options: plug(name, network),
        memoryMib,
      })
      vms.push(vm)
      await vm.prints('fleetd ready')
      await eventually(`${name} to join`, async () => (await lab.member(name))?.status === 'alive', {
        seconds: BOOT_SECONDS,
        everyMs: 1000,
        seen: () => vm.console().slice(-3000),
      })
      return vm
    },
    async publish(version, { image }, changes) {
      const dir = changes === undefined ? image : join(box.dir, 'variants', version)
      if (changes !== undefined) writeVariant(image, dir, changes)
      await ops.json('image', 'build', dir, '--name', 'os', '--version', version, '--timeout', '10m')
      return `os:${version}`
    },
    async deployApp() {
      const { code, stdout, stderr } = await ops.ctl('deploy', APP, '--group', GROUP, '--no-copy', '--timeout', '10m')
      if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}: ${stdout}${stderr}`)
    },
    async askApp(vm) {
      const url = appUrls.get(vm.name) || `http://${await vm.run('hostname -I | cut -d" " -f1')}:${APP_PORT}/`
      const [program = '', ...args] = [...host.within, 'curl', '-fsS', '--noproxy', '*', '--max-time', '20', url]
      return (await promisify(execFile)(program, args)).stdout.trim()
    },
    async close() {
      writeFileSync(join(LOGS, 'ops.log'), ops.log())
      await Promise.all(vms.map(vm => vm.close()))
      world.close()
      await box.close()
    },
  }
  return lab
}

/**
 * Starts a DHCP server that assigns addresses but advertises no router or DNS server. Removing the network namespace
 * stops the DHCP server.
 */
function startDhcp(host: Host, dir: string): void {
  const [program = '', ...args] = [
    ...[...host.within, 'dnsmasq', '--no-daemon', '--conf-file=/dev/null', '--port=0', '--interface=br0', '--no-ping'],
    ...['--dhcp-range=10.77.0.100,10.77.0.199,12h', '--dhcp-option=option:router', `--dhcp-leasefile=${dir}/leases`],
  ]
  spawn(program, args, { stdio: 'ignore' })
}
