// A laptop and Debian 12 hosts on one LAN, with no internet. The hosts have only systemd and sshd, and root can log in
// to each by its name. The laptop has Node, npm and fleetd's npm package.
import { execFile, execFileSync } from 'node:child_process'
import {
  appendFileSync,
  copyFileSync,
  cpSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { MANIFEST, ROOT } from '../../packaging/project.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import type { Need } from '../support/needs.ts'
import { CONTAINERS_CONF, downloadFromMirror, installFromMirror, put } from './debian-host.ts'

export const BARE_FLEET_NEEDS: readonly Need[] = [...DEBIAN_NEEDS, 'npm']

/** The command that installs fleetctl on the laptop. */
export const INSTALL_FLEETCTL = 'npm install -g ./fleetd-fleetd-*.tgz'

export interface BareFleet {
  readonly laptop: Debian
  readonly hosts: Debian[]
  /** Runs a shell command in the laptop's home directory, and returns all that it printed. */
  type(command: string): Promise<string>
  /** Replaces the npm package in the laptop's home directory by a build that reports `version`. */
  offerPackage(version: string): Promise<void>
  close(): Promise<void>
}

export const addressOf = (index: number): string => `192.0.2.${11 + index}`

/** Runs a program of this machine in a guest's network. */
export const inNetworkOf = (machine: Debian, ...command: string[]): string =>
  execFileSync('nsenter', ['--target', machine.pid(), '--net', ...command], { encoding: 'utf8' })

export async function bootBareFleet(names: readonly string[]): Promise<BareFleet> {
  const machines: Debian[] = []
  const close = async (): Promise<void> => void (await Promise.all(machines.map(machine => machine.close())))
  try {
    for (const _ of ['laptop', ...names]) machines.push(await bootDebian())
    const [laptop, ...hosts] = machines as [Debian, ...Debian[]]
    await connect(laptop, hosts, names)
    giveNode(laptop)
    await offerPackage(laptop, MANIFEST.version)
    const environment = 'export PATH=/usr/local/bin:$PATH npm_config_offline=true npm_config_update_notifier=false'
    return {
      laptop,
      hosts,
      type: command => laptop.shell(`${environment}\n${command}`),
      offerPackage: version => offerPackage(laptop, version),
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}

/**
 * Lets a plain `host add` give the host podman, restic and the private network. Their packages go into apt's cache, since the
 * host has no mirror, and podman gets the runtime and settings that it needs inside a guest.
 */
export function prepareForContainers(host: Debian): void {
  host.run('sh', '-ec', 'mkdir /dev/net; mknod -m 666 /dev/net/tun c 10 200')
  put(host, 'etc/containers/containers.conf', CONTAINERS_CONF)
  installFromMirror(host, 'runc')
  const tools = ['nftables', 'conntrack', 'iproute2', 'wireguard-tools', 'wireguard-go']
  downloadFromMirror(host, ...tools, 'podman', 'netavark', 'iptables', 'catatonit', 'restic')
}

async function connect(laptop: Debian, hosts: readonly Debian[], names: readonly string[]): Promise<void> {
  const ip = (machine: Debian, words: string) => inNetworkOf(machine, 'ip', ...words.split(' '))
  for (const words of ['link add lan type bridge', 'address add 192.0.2.1/24 dev lan', 'link set lan up'])
    ip(laptop, words)
  await laptop.shell('ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519')
  for (const [index, host] of hosts.entries()) {
    const name = names[index]!
    ip(laptop, `link add ${name} type veth peer name eth0 netns ${host.pid()}`)
    ip(laptop, `link set ${name} master lan up`)
    ip(host, `address add ${addressOf(index)}/24 dev eth0`)
    ip(host, 'link set eth0 up')
    host.run('hostname', name)
    put(host, 'root/.ssh/authorized_keys', readFileSync(join(laptop.root, 'root/.ssh/id_ed25519.pub')))
    put(host, 'etc/apt/apt.conf.d/offline', 'Acquire::Retries "0";\n')
    appendFileSync(join(laptop.root, 'etc/hosts'), `${addressOf(index)} ${name}\n`)
    await laptop.shell(`ssh-keyscan -t ed25519 ${name} >> .ssh/known_hosts`)
  }
}

function giveNode({ root }: Debian): void {
  const npm = realpathSync(execFileSync('sh', ['-c', 'command -v npm'], { encoding: 'utf8' }).trim())
  copyFileSync(process.execPath, join(root, 'usr/local/bin/node'))
  execFileSync('cp', ['-R', join(npm, '../..'), join(root, 'usr/local/lib/npm')])
  symlinkSync('../lib/npm/bin/npm-cli.js', join(root, 'usr/local/bin/npm'))
}

/** Packs a copy, because `npm pack` in the checkout would replace the build that other tests are using. */
async function offerPackage(laptop: Debian, version: string): Promise<void> {
  const run = (cwd: string, program: string, ...args: string[]) => promisify(execFile)(program, args, { cwd })
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-npm-'))
  try {
    if (version === MANIFEST.version) cpSync(realpathSync(join(ROOT, 'dist')), join(dir, 'dist'), { recursive: true })
    else await run(ROOT, process.execPath, 'build.mjs', '--out', join(dir, 'dist'), '--version', version)
    writeFileSync(join(dir, 'package.json'), JSON.stringify({ ...MANIFEST, version, scripts: {} }))
    await laptop.shell('rm -f fleetd-fleetd-*.tgz')
    await run(dir, 'npm', 'pack', '--silent', '--no-update-notifier', '--pack-destination', join(laptop.root, 'root'))
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}
