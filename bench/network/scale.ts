// One real daemon, with real nftables and WireGuard, in a group of mock hosts that run five instances each. It changes
// the network of the host that runs it, so network.ts starts it in a namespace. It prints its figures as JSON.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, readlinkSync } from 'node:fs'
import { connect } from 'node:net'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { bundleDaemon } from '../../build.mjs'
import { wallClock } from '../../daemon/base/clock.ts'
import type { StoredAddresses } from '../../daemon/host/private-network/state.ts'
import { type Address, type PrivateNetworkRecord, parseToken } from '../../protocol/index.ts'
import { ipNumber, ipText } from '../../protocol/input/ipv4.ts'
import { deploy } from '../../test/process/deploy/fleet.ts'
import { FLEETD, sandbox } from '../../test/support/daemons.ts'
import { runWithin, startResolver } from '../../test/support/isolated-host.ts'
import { eventually } from '../../test/support/wait.ts'
import { type Figure, median } from '../report.ts'
import { longestBlock, PROBE } from '../scale/blocks.ts'
import { GROUP, MockHost, type Release } from '../scale/hosts.ts'
import { type MockPeer, startMockPeer } from '../scale/peer.ts'
import { assertSucceeded } from './containers.ts'

const HOSTS = Number(process.argv[2])
const APPS_PER_HOST = 5
const INSTANCES_PER_APP = 10
const CHANGES = 20
const TARGET = { blockMs: 50, withdrawalMs: 1_000 }
const PATIENCE = { seconds: 180, everyMs: 250 }
const HERE = ['env']
const RUNNING = { digest: '0'.repeat(64), version: 'v1' } as Release

if (readlinkSync('/proc/self/ns/net') === readlinkSync(`/proc/${process.ppid}/ns/net`))
  throw new Error('this script needs a network namespace of its own; run "npm run bench -- network --only scale"')

/** All apps are services, and in the stack of the real host's app, so every instance is in its rules. */
function networkOf(index: number, ownBlock: number): PrivateNetworkRecord {
  const free = ipNumber('10.48.0.0') + 256 * index
  const block = free < ownBlock ? free : free + 256
  const apps = Array.from({ length: APPS_PER_HOST }, (_, at) => {
    const name = index === 0 && at === 0 ? 'lone' : `app${Math.floor(index / INSTANCES_PER_APP)}-${at}`
    const subnet = block + 16 * (at + 1)
    const services = [{ name, isHealthy: true }]
    return { stack: 'bench', name, subnet: ipText(subnet), address: ipText(subnet + 2), isHealthy: true, services }
  })
  return { key: randomBytes(32).toString('base64'), port: 9, blocks: [ipText(block)], apps }
}

/** The rules refuse a name that has no instance. A mock instance never answers. */
async function isRefused(address: string): Promise<boolean> {
  const socket = connect(80, address)
  const [error] = await once(socket, 'error', { signal: AbortSignal.timeout(10) }).catch(() => [])
  socket.on('error', () => undefined).destroy()
  return error?.code === 'ECONNREFUSED'
}

/** Stops and starts the only instance of a name, and returns how long the kernel took to follow each stop. */
async function changeInstances(peer: MockPeer, host: MockHost, address: string): Promise<number[]> {
  const running = host.network!
  const [lone, ...others] = running.apps
  const { address: _, ...idle } = lone!
  const stopped = { ...running, apps: [{ ...idle, isHealthy: false }, ...others] }
  const times: number[] = []
  for (let change = 0; change < 2 * CHANGES; change++) {
    const isStop = change % 2 === 0
    host.network = isStop ? stopped : running
    await sleep(Math.random() * 1_000)
    const began = performance.now()
    peer.announce(host)
    await eventually('the rules to follow', async () => (await isRefused(address)) === isStop, {
      seconds: 60,
      everyMs: 10,
      seen: () => daemon.log().slice(-2_000),
    })
    if (isStop) times.push(performance.now() - began)
  }
  return times
}

const atMost = (what: string, value: number, limit: number): Figure => ({
  what: `${HOSTS} hosts: ${what}`,
  value,
  unit: 'ms',
  target: `at most ${limit}`,
  held: value <= limit,
})

const program = join(dirname(FLEETD), 'test/scale/fleetd.js')
await bundleDaemon(program, { 'daemon/ledger/voter/askers.ts': 'bench/scale/askers.ts' })
const box = await sandbox()
const flags = ['--profile', 'lan', '--log-level', 'info', '--no-relay']
const daemon = await box.start({ name: 'real', group: GROUP, init: true, program, within: ['env', PROBE], flags })
const resolver = startResolver(HERE, daemon.socket)
let peer: MockPeer | undefined
try {
  const directory = join(box.dir, 'app')
  mkdirSync(directory)
  assertSucceeded(await deploy(daemon, directory, { stack: 'bench', name: 'own', run: { command: ['sleep', '3600'] } }))
  const stored = (): StoredAddresses => JSON.parse(readFileSync(join(daemon.dir, 'network.json'), 'utf8'))
  const token = parseToken((await daemon.json<{ token: string }>('invite', '--ttl', '1h')).token, wallClock())
  const hosts = Array.from({ length: HOSTS }, (_, index) => new MockHost(token, index))
  const ownBlock = stored().blocks[0]!
  for (const [index, host] of hosts.entries()) host.network = networkOf(index, ownBlock)

  const joinedAt = Date.now()
  const address = `/ip4/127.0.0.1/tcp/${daemon.port}` as Address
  peer = await startMockPeer({ fleet: token.fleet, hosts, running: RUNNING, daemon: address })
  const routes = (): number => Number(runWithin(HERE, 'sh', '-c', 'ip route | grep -c fleetd-wg; true'))
  await eventually('a route to each host', () => routes() === HOSTS, { ...PATIENCE, seen: daemon.log })
  await sleep(1_000)
  const learning = longestBlock(daemon, 'blocked', joinedAt)

  const changedAt = Date.now()
  const times = await changeInstances(peer, hosts[0]!, ipText(new Map(stored().names).get('lone.bench.stack')!))
  const figures: Figure[] = [
    atMost('longest block, learning the members', learning, TARGET.blockMs),
    atMost('longest block, while instances change', longestBlock(daemon, 'blocked', changedAt), TARGET.blockMs),
    {
      what: `${HOSTS} hosts: until a withdrawn instance is out of the rules, median`,
      value: median(times),
      unit: 'ms',
    },
    atMost('until a withdrawn instance is out of the rules, worst', Math.max(...times), TARGET.withdrawalMs),
  ]
  process.stdout.write(JSON.stringify(figures))
} finally {
  // The daemon writes no CPU profile after SIGKILL.
  daemon.kill('SIGTERM')
  await daemon.exited()
  resolver.kill('SIGKILL')
  await peer?.stop()
  await box.close()
}
