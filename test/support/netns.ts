import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { ability, type Need } from './needs.ts'

/*
 * Hosts are network namespaces, joined by bridges in separate namespaces, so tests never touch the machine's network.
 * Names include the test's pid, so that the leftovers of a killed test can be found and removed.
 */

const PREFIX = 'ftest'
const PROBE = `${PREFIX}${process.pid}-probe`

export const NAMESPACES: readonly Need[] = [
  ...['root', 'ip', 'nft', 'tcpdump'],
  ability('network namespaces', `ip netns add ${PROBE} && ip netns del ${PROBE}`),
]

export interface Lan {
  /** The network namespace that holds the LAN's bridge. */
  readonly space: string
}

export interface Host {
  readonly name: string
  readonly space: string
  /** The prefix that runs a command on this host. */
  readonly within: readonly string[]
  /** Runs a command on this host and returns its output. Throws if it fails. */
  run(...command: readonly string[]): string
  /** The processes on this host. */
  pids(): number[]
  /** Connects a new interface to a LAN, with addresses such as `10.0.0.1/24`. */
  plug(lan: Lan, iface: string, addresses: readonly string[]): void
  /** Adds an isolated bridge like docker0. With `idle` it has no carrier, as when no container is running. */
  bridge(iface: string, address: string, state?: 'idle'): void
  /** Removes an interface. */
  unplug(iface: string): void
  /** Disconnects or reconnects an interface's cable. A disconnected interface remains, without a carrier. */
  cable(iface: string, state: 'up' | 'down'): void
  /** Silently drops incoming packets from these addresses. Calls are cumulative. */
  deafTo(...addresses: readonly string[]): void
  /** Silently drops incoming packets that match an nft expression. */
  drop(match: string): void
  /** Drops this percentage of incoming packets. */
  lose(percent: number): void
  /** Limits an interface's outgoing rate, such as `2mbit`. */
  rate(iface: string, rate: string): void
  /** Limits an interface's rate in both directions. */
  rateBothWays(iface: string, rate: string): void
  /** Removes the rules of `deafTo`, `drop` and `lose`. */
  hearAll(): void
}

export interface World {
  lan(): Lan
  host(name: string): Host
  /** Removes all namespaces and kills their processes. */
  close(): void
}

let worlds = 0

export function createWorld(): World {
  removeLeftovers()
  const id = `${PREFIX}${process.pid}-${worlds++}`
  const spaces: string[] = []
  const cables = new Map<string, { lan: Lan; port: string }>()
  let ports = 0

  const space = (name: string): string => {
    const full = `${id}-${name}`
    spaces.push(full)
    ip('netns', 'add', full)
    ip('-n', full, 'link', 'set', 'lo', 'up')
    return full
  }
  const close = (): void => {
    process.off('exit', close)
    for (const name of spaces.splice(0)) remove(name)
  }
  process.on('exit', close)

  return {
    lan() {
      const lan = { space: space(`lan${spaces.length}`) }
      ip('-n', lan.space, 'link', 'add', 'br0', 'type', 'bridge', 'forward_delay', '0', 'mcast_snooping', '0')
      ip('-n', lan.space, 'link', 'set', 'br0', 'up')
      // Turn off br_netfilter, which would send every bridged packet through the firewall and waste CPU.
      ip(
        'netns',
        'exec',
        lan.space,
        'sh',
        '-c',
        'for f in /proc/sys/net/bridge/bridge-nf-call-*; do echo 0 >$f; done; true',
      )
      return lan
    },
    host(name) {
      const own = space(name)
      const within = ['ip', 'netns', 'exec', own]
      const run = (...command: readonly string[]): string =>
        execFileSync('ip', ['netns', 'exec', own, ...command]).toString()
      const table = (rule: string): void => {
        run('nft', 'add table inet faults')
        run('nft', 'add chain inet faults input { type filter hook input priority 0; }')
        run('nft', `add rule inet faults input ${rule}`)
      }
      return {
        name,
        space: own,
        within,
        run,
        pids: () => pidsIn(own),
        plug(lan, iface, addresses) {
          const port = `p${ports++}`
          ip('-n', lan.space, 'link', 'add', port, 'type', 'veth', 'peer', 'name', iface, 'netns', own)
          ip('-n', lan.space, 'link', 'set', port, 'master', 'br0', 'up')
          for (const address of addresses)
            ip('-n', own, 'addr', 'add', address, 'dev', iface, ...(address.includes(':') ? ['nodad'] : []))
          ip('-n', own, 'link', 'set', iface, 'up')
          cables.set(`${name} ${iface}`, { lan, port })
        },
        bridge(iface, address, state) {
          const port = `veth${ports++}`
          const commands = [
            `link add ${iface} type bridge forward_delay 0`,
            `addr add ${address} dev ${iface}`,
            `link add ${port} type veth peer name ${port}p`,
            `link set ${port} master ${iface} up`,
            `link set ${iface} up`,
            ...(state === 'idle' ? [] : [`link set ${port}p up`]),
          ]
          execFileSync('ip', ['-n', own, '-batch', '-'], { input: `${commands.join('\n')}\n` })
        },
        unplug: iface => ip('-n', own, 'link', 'del', iface),
        cable(iface, state) {
          const { lan, port } = cables.get(`${name} ${iface}`)!
          ip('-n', lan.space, 'link', 'set', port, state)
        },
        deafTo(...addresses) {
          for (const address of addresses) table(`${address.includes(':') ? 'ip6' : 'ip'} saddr ${address} drop`)
        },
        drop: match => table(`${match} drop`),
        lose: percent => table(`iifname != "lo" numgen random mod 100 < ${percent} drop`),
        rate: (iface, rate) => shape(own, iface, rate),
        rateBothWays(iface, rate) {
          const { lan, port } = cables.get(`${name} ${iface}`)!
          shape(own, iface, rate)
          shape(lan.space, port, rate)
        },
        hearAll: () => void run('nft', 'add table inet faults; delete table inet faults'),
      }
    },
    close,
  }
}

function ip(...args: readonly string[]): void {
  execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'pipe'] })
}

/** Limits a device's egress with a token bucket: see tc-tbf(8). */
function shape(space: string, device: string, rate: string): void {
  const bucket = ['tbf', 'rate', rate, 'burst', '32kb', 'latency', '400ms']
  execFileSync('ip', ['netns', 'exec', space, 'tc', 'qdisc', 'replace', 'dev', device, 'root', ...bucket])
}

const pidsIn = (name: string): number[] =>
  String(spawnSync('ip', ['netns', 'pids', name]).stdout)
    .split('\n')
    .filter(Boolean)
    .map(Number)

/** Kills a network namespace's processes by PID, then deletes the namespace. */
function remove(name: string): void {
  for (const pid of pidsIn(name)) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // The process has already exited.
    }
  }
  spawnSync('ip', ['netns', 'del', name])
}

/** Removes the namespaces that killed tests have left behind. */
function removeLeftovers(): void {
  const names = spawnSync('ip', ['netns', 'list']).stdout.toString().split('\n')
  for (const name of names.map(line => line.split(' ')[0] ?? '')) {
    const pid = new RegExp(`^${PREFIX}(\\d+)-`).exec(name)?.[1]
    if (pid !== undefined && !existsSync(`/proc/${pid}`)) remove(name)
  }
}
