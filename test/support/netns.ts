import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { ability, type Need } from './needs.ts'

/*
 * Hosts as network namespaces, joined by bridges that stand in namespaces of their own: no packet of a test leaves them, and the
 * host's own network is not touched. Names carry the pid of the test, so that what a killed one left is found and removed.
 */

const PREFIX = 'ftest'
const PROBE = `${PREFIX}${process.pid}-probe`

export const NAMESPACES: readonly Need[] = [
  ...['root', 'ip', 'nft', 'tcpdump'],
  ability('network namespaces', `ip netns add ${PROBE} && ip netns del ${PROBE}`),
]

export interface Lan {
  /** The namespace that its bridge stands in. */
  readonly space: string
}

export interface Host {
  readonly name: string
  readonly space: string
  /** What a command is put behind to run on this host. */
  readonly within: readonly string[]
  /** Runs a command on this host and gives what it printed. Throws when it fails. */
  run(...command: readonly string[]): string
  /** What runs on it. */
  pids(): number[]
  /** Puts a cable from a LAN into a new interface with these addresses, as `10.0.0.1/24`. */
  plug(lan: Lan, iface: string, addresses: readonly string[]): void
  /** Adds a bridge that leads nowhere, as Docker does. It has a carrier unless `idle`, as with no container running. */
  bridge(iface: string, address: string, state?: 'idle'): void
  /** Takes an interface away, as when its card is pulled. */
  unplug(iface: string): void
  /** Cuts the cable of an interface, or mends it: the interface stays, without a carrier. */
  cable(iface: string, state: 'up' | 'down'): void
  /** From now on nothing comes in from these addresses, without an answer. More calls add to it. */
  deafTo(...addresses: readonly string[]): void
  /** From now on what comes in and matches, in the words of nft, gets no answer. */
  drop(match: string): void
  /** From now on so many of a hundred packets that come in are lost. */
  lose(percent: number): void
  /** Bits per second that leave an interface, as `2mbit`. */
  rate(iface: string, rate: string): void
  /** Bits per second that leave an interface, and that come in: a host's whole link. */
  rateBothWays(iface: string, rate: string): void
  /** Ends what `deafTo`, `drop` and `lose` began. */
  hearAll(): void
}

export interface World {
  lan(): Lan
  host(name: string): Host
  /** Removes everything, and ends whatever still runs inside. */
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
      // A switch has no firewall. Where br_netfilter is loaded, every packet would pass one on the processors that the hosts need.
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

/** A token bucket on what leaves this device of this namespace: tc-tbf(8). */
function shape(space: string, device: string, rate: string): void {
  const bucket = ['tbf', 'rate', rate, 'burst', '32kb', 'latency', '400ms']
  execFileSync('ip', ['netns', 'exec', space, 'tc', 'qdisc', 'replace', 'dev', device, 'root', ...bucket])
}

const pidsIn = (name: string): number[] =>
  String(spawnSync('ip', ['netns', 'pids', name]).stdout)
    .split('\n')
    .filter(Boolean)
    .map(Number)

/** Deletes a namespace after ending its processes, by their ids. */
function remove(name: string): void {
  for (const pid of pidsIn(name)) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // It has ended meanwhile.
    }
  }
  spawnSync('ip', ['netns', 'del', name])
}

/** What tests that were killed before they could clean up have left behind. */
function removeLeftovers(): void {
  const names = spawnSync('ip', ['netns', 'list']).stdout.toString().split('\n')
  for (const name of names.map(line => line.split(' ')[0] ?? '')) {
    const pid = new RegExp(`^${PREFIX}(\\d+)-`).exec(name)?.[1]
    if (pid !== undefined && !existsSync(`/proc/${pid}`)) remove(name)
  }
}
