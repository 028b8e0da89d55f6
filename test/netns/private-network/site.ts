// Hosts on one LAN, each with its own container engine, resolver and wireguard-go.
import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { deploy, PATIENT } from '../../process/deploy/fleet.ts'
import { busyboxImage, type Files, PODMAN_NEEDS, tarOf, writeFiles } from '../../support/containers.ts'
import { type Daemon, type DaemonOptions, type Sandbox, sandbox } from '../../support/daemons.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import {
  type HostKind,
  ISOLATED_HOST_NEEDS,
  runWithin,
  spawnWithin,
  startEngineHost,
  startIsolatedHost,
  startResolver,
} from '../../support/isolated-host.ts'
import { eventually } from '../../support/wait.ts'

export const SITE_NEEDS = [
  ...ISOLATED_HOST_NEEDS,
  ...PODMAN_NEEDS,
  ...DOCKER_NEEDS,
  'nft',
  'wg',
  'conntrack',
  'wireguard-go',
  'curl',
]
export const SOON = { timeout: 60_000, interval: 250 }
export const NOBODY = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups']
/** A script that ends the processes which own the table `ip fleetd-guard`. */
export const STOP_GUARD = `for group in $(nft list table ip fleetd-guard 2>/dev/null | sed -n 's/.*"process group \\([0-9]*\\),.*/\\1/p'); do kill -TERM -$group; done`

export interface Machine {
  readonly name: string
  readonly address: string
  readonly pid: number
  readonly within: readonly string[]
  daemon: Daemon
  sh(script: string): string
  /** Returns the body, or an empty string if the request fails. `prefix` can change the user. */
  get(url: string, ...prefix: string[]): Promise<string>
}

export interface App {
  readonly name: string
  readonly stack?: string
  readonly hosts: readonly string[]
  /** What the container runs. */
  readonly script: string
  readonly files?: Files
  readonly run?: object
  readonly rollout?: object
  readonly preDeploy?: string
}

export class Site {
  readonly machines: Machine[] = []
  private readonly resolvers: ChildProcess[] = []
  private readonly hosts: { within: readonly string[]; close(): unknown }[] = []

  private constructor(
    readonly box: Sandbox,
    /** The switch. Each machine's port is named after it. */
    readonly lan: { pid: number; within: readonly string[]; close(): void },
  ) {}

  static async create(): Promise<Site> {
    const box = await sandbox()
    const lan = await startIsolatedHost(join(box.dir, 'lan'))
    runWithin(lan.within, 'sh', '-ec', 'ip link add lan type bridge; ip link set lan up')
    return new Site(box, lan)
  }

  /** Adds a machine that runs no daemon yet. */
  async plug(name: string, kind: HostKind): Promise<Machine> {
    const host = await startEngineHost(kind, join(this.box.dir, 'hosts', name))
    this.hosts.push(host)
    const address = `192.0.2.${this.hosts.length}`
    const { within } = host
    const sh = (script: string): string => runWithin(within, 'sh', '-ec', script)
    runWithin(
      this.lan.within,
      'sh',
      '-ec',
      `ip link add name ${name} up master lan type veth peer name eth0 netns ${host.pid}`,
    )
    sh(`ip address add ${address}/24 dev eth0; ip link set eth0 up; echo 'nameserver 127.0.0.153' >/etc/resolv.conf`)
    // The kernel may take a second to report the link as running, and until then an invite would lack its address.
    await eventually(`the link of ${name} to be up`, () => sh('ip link show dev eth0').includes('state UP'))
    const get = async (url: string, ...prefix: string[]): Promise<string> => {
      const curl = spawnWithin(within, ...prefix, 'curl', '-sf', '--noproxy', '*', '--max-time', '2', url)
      return (await curl.stdout!.toArray()).join('').trim()
    }
    const machine = { name, address, pid: host.pid, within, sh, get } as Machine
    this.machines.push(machine)
    return machine
  }

  /** Starts a machine's daemon. The first one creates the fleet. */
  async join(machine: Machine, options: Partial<DaemonOptions> = {}): Promise<Machine> {
    const { name, within } = machine
    const { group = 'web' } = options
    const first = this.machines[0]!.daemon
    const entry = first ? { join: [(await first.json('invite', '--group', group)).token as string] } : { init: true }
    machine.daemon = await this.box.start({
      name,
      group,
      within,
      listen: ['0.0.0.0:7946'],
      port: 7946,
      ...entry,
      ...options,
    })
    this.resolvers.push(startResolver(within, machine.daemon.socket))
    return machine
  }

  async deploy({ hosts, script, files = {}, rollout, ...file }: App, ...flags: string[]) {
    const directory = join(this.box.dir, 'apps', `${file.stack}-${file.name}`)
    const Cmd = ['sh', '-c', `trap 'exit 0' TERM\n${script} &\nwait $!`]
    await writeFiles(directory, { 'image.tar': await tarOf(await busyboxImage(files, { Cmd })) })
    const keys = {
      group: 'web',
      source: 'oci-archive:image.tar',
      placement: { hosts },
      rollout: { ...PATIENT, ...rollout },
    }
    return deploy(this.machines[0]!.daemon, directory, { ...keys, ...file }, ...flags)
  }

  /** Requests a URL from a one-off container of an app. Returns an empty string if that fails. */
  async getFrom(app: string, url: string): Promise<string> {
    const script = `busybox timeout 2 busybox wget -qO- ${url}; echo; echo ran`
    const { stdout, stderr } = await this.machines[0]!.daemon.ctl('run', app, '--', 'sh', '-c', script)
    if (!stdout.endsWith('ran\n')) throw new Error(stderr)
    return stdout.slice(0, -'ran\n'.length).trim()
  }

  async close(): Promise<void> {
    // Stop the daemons first, or they would restart their containers.
    for (const { daemon } of this.machines) daemon?.kill('SIGKILL')
    for (const resolver of this.resolvers) resolver.kill('SIGKILL')
    for (const host of this.hosts) {
      // Deleting its interface ends wireguard-go.
      runWithin(host.within, 'sh', '-c', `${STOP_GUARD}; ip link del fleetd-wg; true`)
      await host.close()
    }
    this.lan.close()
    await this.box.close()
  }
}

/** A server that answers every request on `port` with `text`. */
export const answering = (port: number, text: string): Pick<App, 'script' | 'files'> => ({
  script: `httpd -f -p ${port} -h /www`,
  files: { 'www/index.html': text },
})
