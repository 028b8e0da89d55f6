// Compares two containers on the private network with plain WireGuard between two hosts that have no firewall.
import type { ChildProcess } from 'node:child_process'
import { text } from 'node:stream/consumers'
import type { Machine, Site } from '../../test/netns/private-network/site.ts'
import { runWithin, spawnWithin } from '../../test/support/isolated-host.ts'
import { eventually } from '../../test/support/wait.ts'
import { type Figure, median } from '../report.ts'
import { addressOf, deployApp, inside } from './containers.ts'

const SECONDS = 2
const TARGET_PERCENT = 10
/** The same name lets `Site` remove it. */
const LINK = 'fleetd-wg'
const [OURS, PLAIN, BRIDGED] = ['fleetd', 'WireGuard', 'WireGuard and bridges'] as const

/** `client` and `server` are command prefixes. */
interface Path {
  readonly name: string
  readonly client: readonly string[]
  readonly server: readonly string[]
  readonly address: string
}

interface Sample {
  readonly throughput: number
  readonly latency: number
}

export async function measureSpeed(site: Site, rounds: number): Promise<Figure[]> {
  const paths = [await privatePath(site), ...(await plainPaths(site))]
  const servers = paths.flatMap(serve)
  const samples = new Map(paths.map(({ name }): [string, Sample[]] => [name, []]))
  try {
    for (const path of paths) await eventually(`${path.name} to answer`, () => sample(path))
    for (let round = 0; round < rounds; round++)
      for (const at of paths.keys()) {
        const path = paths[(round + at) % paths.length]!
        const { throughput, latency } = await sample(path)
        samples.get(path.name)!.push({ throughput, latency })
        process.stderr.write(`round ${round + 1}: ${path.name}: ${throughput.toFixed(0)} Mbit/s, ${latency} µs\n`)
      }
  } finally {
    for (const server of servers) server.kill()
  }
  return [...figuresOf(samples, 'throughput', 'Mbit/s'), ...figuresOf(samples, 'latency', 'µs')]
}

function figuresOf(samples: ReadonlyMap<string, Sample[]>, kind: keyof Sample, unit: string): Figure[] {
  const of = (name: string): number[] => samples.get(name)!.map(each => each[kind])
  const percentOf = (name: string): number => 100 * median(of(OURS).map((ours, round) => ours / of(name)[round]!))
  const value = percentOf(PLAIN)
  const aim =
    kind === 'throughput'
      ? { target: `at least ${100 - TARGET_PERCENT}`, held: value >= 100 - TARGET_PERCENT }
      : { target: `at most ${100 + TARGET_PERCENT}`, held: value <= 100 + TARGET_PERCENT }
  return [
    ...[...samples.keys()].map(name => ({ what: `${kind}: ${name}`, value: median(of(name)), unit })),
    { what: `${kind}: ${OURS} against ${PLAIN}`, value, unit: '%', ...aim },
    { what: `${kind}: ${OURS} against ${BRIDGED}`, value: percentOf(BRIDGED), unit: '%' },
  ]
}

async function privatePath(site: Site): Promise<Path> {
  const [from, to] = site.machines as [Machine, Machine]
  await deployApp(site, { name: 'server', hosts: [to.name], script: 'sleep 86400' })
  await deployApp(site, { name: 'client', hosts: [from.name], script: 'sleep 86400' })
  return {
    name: OURS,
    client: inside(from, 'client'),
    server: inside(to, 'server'),
    address: addressOf(from, 'server'),
  }
}

/** The second path adds what any container has: a veth pair and a bridge on each host. */
async function plainPaths(site: Site): Promise<Path[]> {
  const hosts = [await site.plug('plain0', 'program'), await site.plug('plain1', 'program')]
  const containers = [await site.plug('bridged0', 'program'), await site.plug('bridged1', 'program')]
  const keys = hosts.map(host => host.sh('umask 077; wg genkey | tee /run/key | wg pubkey').trim())
  for (const [at, host] of hosts.entries()) {
    const { name, pid, sh } = containers[at]!
    const peer = `peer ${keys[1 - at]} endpoint ${hosts[1 - at]!.address}:7946 allowed-ips 10.0.${1 - at}.0/24`
    runWithin(site.lan.within, 'ip', 'link', 'del', 'dev', name)
    // Like fleetd's, this wireguard-go gets a session of its own, because Linux shares the CPU between sessions first.
    host.sh(`ip link add ${LINK} type wireguard || setsid wireguard-go ${LINK} >/dev/null 2>&1
      wg set ${LINK} private-key /run/key listen-port 7946 ${peer}
      ip link add name apps up type bridge; ip address add 10.0.${at}.1/24 dev apps
      ip link set ${LINK} mtu 1420 up; ip route add 10.0.${1 - at}.0/24 dev ${LINK} src 10.0.${at}.1
      ip link add name app up master apps type veth peer name eth0 netns ${pid}; sysctl -qw net.ipv4.ip_forward=1`)
    sh(`ip address add 10.0.${at}.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.${at}.1`)
  }
  return [
    { name: PLAIN, client: hosts[0]!.within, server: hosts[1]!.within, address: '10.0.1.1' },
    { name: BRIDGED, client: containers[0]!.within, server: containers[1]!.within, address: '10.0.1.2' },
  ]
}

const serve = ({ server }: Path): ChildProcess[] =>
  ['iperf3 --server', 'sockperf server --tcp'].map(command =>
    spawnWithin(server, 'sh', '-c', `exec ${command} >/dev/null 2>&1`),
  )

/** Measures one TCP stream, and then the median round trip of a small message. */
async function sample({ client, address }: Path): Promise<Sample> {
  const run = (command: string): Promise<string> => text(spawnWithin(client, ...command.split(' ')).stdout!)
  const { end } = JSON.parse(await run(`iperf3 --client ${address} --time ${SECONDS} --connect-timeout 2000 --json`))
  const pings = await run(`sockperf ping-pong --tcp --ip ${address} --time ${SECONDS} --full-rtt --no-rdtsc`)
  const latency = Number(/percentile 50\.000 = +([\d.]+)/.exec(pings)?.[1])
  if (Number.isNaN(latency)) throw new Error(`sockperf failed: ${pings}`)
  return { throughput: end.sum_received.bits_per_second / 1e6, latency }
}
