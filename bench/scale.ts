// Measures the event loop stalls of one real daemon in a fleet of thousands of mock members, 10% of which have failed:
// `npm run bench -- scale [--members 16,4096] [--rollout-seconds 90] [--profiles DIR]`.
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { bundleDaemon } from '../build.mjs'
import { createClient, type OwnedClient } from '../cli/connection/client.ts'
import { wallClock } from '../daemon/base/clock.ts'
import { readOperatorKey } from '../daemon/cluster/operator-key.ts'
import { type Address, PLAN, parseToken, sign, toDocument } from '../protocol/index.ts'
import { type Daemon, FLEETD, type Sandbox, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Figure, report } from './report.ts'
import { blocksOf, longestBlock, PROBE } from './scale/blocks.ts'
import { APP, GROUP, MockHost, type Release } from './scale/hosts.ts'
import { type MockPeer, startMockPeer } from './scale/peer.ts'
import { read, whileReading } from './scale/readers.ts'
import { planFor, updateHosts } from './scale/rollout.ts'
import { residentMb } from './usage.ts'

const { values } = parseArgs({
  options: {
    members: { type: 'string', default: '16,4096' },
    'rollout-seconds': { type: 'string', default: '90' },
    /** Where to write a CPU profile of each daemon. */
    profiles: { type: 'string' },
  },
})
const TARGET_MS = 50
const REST_MS = 10_000
/** How long to wait for scale/probe.cjs, which only logs an event loop stall once the stall is over. */
const SETTLE_MS = 100
/** How long to wait for the daemon's delayed write of the members' audit log heads. */
const STORE_MS = 6_000
/**
 * The interval at which the benchmark gossips audit log heads. A real fleet averages one head per 50 ms, so the
 * benchmark runs at 25 times the real rate.
 */
const AUDIT_HEAD_INTERVAL_MS = 2
const PATIENCE_SECONDS = 120

const program = join(dirname(FLEETD), 'test/scale/fleetd.js')
await bundleDaemon(program, { 'daemon/ledger/voter/askers.ts': 'bench/scale/askers.ts' })
const figures: Figure[] = []
for (const size of values.members.split(',').map(Number)) {
  const box = await sandbox()
  await measure(box, size).finally(box.close)
}
report('scale', figures)

async function measure(box: Sandbox, size: number): Promise<void> {
  const note = (what: string, value: number, unit: string, aim: Pick<Figure, 'target' | 'held'> = {}): void => {
    process.stderr.write(`${size} members: ${what}: ${value.toFixed(1)} ${unit}\n`)
    figures.push({ what: `${size} members: ${what}`, value, unit, ...aim })
  }
  let long = 0
  const noteBlocks = (what: string, since: number): void => {
    const longest = longestBlock(daemon, 'blocked', since)
    note(`longest block, ${what}`, longest, 'ms', { target: `at most ${TARGET_MS}`, held: longest <= TARGET_MS })
    long += blocksOf(daemon, 'blocked', since).filter(ms => ms > TARGET_MS).length
  }
  const phase = async <T>(what: string, work: () => Promise<T>): Promise<T> => {
    const since = Date.now()
    const result = await work()
    await sleep(SETTLE_MS)
    noteBlocks(what, since)
    return result
  }

  let daemon = await startDaemon(box)
  const api = clientOf(daemon)
  const next = await deploy(box, daemon, 1)
  const running = await deploy(box, daemon, 2)
  const { id } = await api.call('GET /v1/info')
  const token = parseToken((await daemon.json<{ token: string }>('invite', '--ttl', '1h')).token, wallClock())
  const hosts = Array.from({ length: size - 1 }, (_, index) => new MockHost(token, index))
  const address = `/ip4/127.0.0.1/tcp/${daemon.port}` as Address
  const peer = await startMockPeer({ fleet: token.fleet, hosts, running, daemon: address })
  try {
    await phase('learning the members', () => untilListed(daemon, hosts))
    await phase('receiving audit heads', () => publishAuditHeads(peer, hosts))
    await phase('at rest, with the API being read', () => whileReading(daemon.socket, () => sleep(REST_MS)))

    const since = Date.now()
    const draft = await api.call('GET /v1/rollouts/:group/draft', {
      params: { group: GROUP },
      query: { layer: APP, image: next.digest },
    })
    const operator = (await readOperatorKey(box.operatorKey))!
    const plan = sign(PLAN, token.fleet, wallClock(), planFor(draft, id, hosts), [operator])
    await api.call('POST /v1/rollouts', { body: { statement: toDocument(plan.bytes) } })
    await sleep(SETTLE_MS)
    noteBlocks('drafting and starting a rollout', since)
    const rollout = {
      peer,
      daemon: id,
      hosts,
      from: running,
      to: next,
      limitMs: Number(values['rollout-seconds']) * 1_000,
    }
    const permits = await phase('in the rollout, with the API being read', () =>
      whileReading(daemon.socket, () => updateHosts(rollout)),
    )
    note('permits held at once', permits, '')
    note('hosts updated', (await api.call('GET /v1/rollouts/:group', { params: { group: GROUP }, query: {} })).ok, '')
    note('peak memory', residentMb(daemon.process.pid!, 'VmHWM'), 'MB')

    daemon = await daemon.restart()
    note('longest block, loading the program', longestBlock(daemon, 'loading', 0), 'ms')
    noteBlocks('restarting with stored peers and audit heads', 0)
    await phase('learning the members after the restart', () => untilListed(daemon, hosts))
    await phase('loading the API on its first request', () => read(daemon.socket, '/healthz'))
    note(`blocks of more than ${TARGET_MS} ms in those phases`, long, '')
  } finally {
    // Stop the daemon gracefully, because it writes no CPU profile after SIGKILL.
    daemon.kill('SIGTERM')
    await daemon.exited()
    await peer.stop()
  }
}

function startDaemon(box: Sandbox): Promise<Daemon> {
  const profiles = values.profiles === undefined ? [] : [`SCALE_PROFILES=${resolve(values.profiles)}`]
  return box.start({
    name: 'voter',
    group: GROUP,
    init: true,
    program,
    within: ['env', PROBE, ...profiles],
    flags: ['--profile', 'lan', '--log-level', 'info', '--no-relay'],
  })
}

/** Deploys a release while the daemon is the fleet's only member. */
async function deploy(box: Sandbox, daemon: Daemon, version: number): Promise<Release> {
  const dir = join(box.dir, APP)
  mkdirSync(dir, { recursive: true })
  writeFileSync(join(dir, 'version'), `${version}`)
  const app = { name: APP, source: '.', run: { command: ['sleep', '3600'] }, rollout: { minHealthy: '0s' } }
  writeFileSync(join(dir, 'deploy.yaml'), stringify(app))
  const { code, stdout, stderr } = await daemon.ctl('deploy', dir)
  if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}: ${stdout}${stderr}`)
  const { image } = await clientOf(daemon).call('GET /v1/rollouts/:group', { params: { group: GROUP }, query: {} })
  return image as Release
}

/** Waits until the daemon knows all mock hosts. Reads its log, because API requests would add to the measured work. */
async function untilListed(daemon: Daemon, hosts: readonly MockHost[]): Promise<void> {
  const count = (event: string): number =>
    new Set([...daemon.log().matchAll(new RegExp(`"member-${event}","node":"(\\w+)`, 'g'))].map(([, id]) => id)).size
  const failed = hosts.filter(host => host.hasFailed).length
  await eventually('the daemon to list all members', () => count('[a-z]+') >= hosts.length, {
    seconds: PATIENCE_SECONDS,
    everyMs: 250,
    seen: () => daemon.log().slice(-2_000),
  })
  if (count('failed') !== failed)
    throw new Error(`the daemon lists ${count('failed')} members as failed, not ${failed}`)
}

async function publishAuditHeads(peer: MockPeer, hosts: readonly MockHost[]): Promise<void> {
  for (const host of hosts) {
    peer.publishAuditHead(host)
    await sleep(AUDIT_HEAD_INTERVAL_MS)
  }
  await sleep(STORE_MS)
}

function clientOf({ socket }: Daemon): OwnedClient {
  const endpoint = { address: `unix:${socket}` }
  return createClient({ endpoint, timeout: PATIENCE_SECONDS * 1_000, signal: new AbortController().signal })
}
