// Many real daemons on one machine form one fleet and complete one `fleetctl deploy`:
// `npm run bench:fleet [-- --count 30 --profile lan]`.
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import pLimit from 'p-limit'
import { stringify } from 'yaml'
import { bundleDaemon } from '../build.mjs'
import { createClient } from '../cli/connection/client.ts'
import { type Daemon, FLEETD, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Figure, report } from './report.ts'
import { cpuSeconds, mean, residentMb, stopwatch } from './usage.ts'

const { values } = parseArgs({ options: { count: { type: 'string', default: '100' }, profile: { type: 'string' } } })
const COUNT = Number(values.count)
/** Below the ports that the system gives to outgoing connections, of which the daemons have thousands. */
const DAEMON_PORT = 20_000
const APP_PORT = 20_001
const PAYLOAD_BYTES = 2 ** 20
const ROLLOUT = { maxUnavailable: '25%', minHealthy: '2s', deadline: '10m' }
const REST_MS = 5_000
const PATIENCE_SECONDS = 3_600
/** The first hosts are the seed and the voters. They have the most work, and would have processors of their own. */
const FAVOURED = 5

const program = values.profile === undefined ? join(dirname(FLEETD), 'test/patient/fleetd.js') : FLEETD
if (program !== FLEETD) await bundleDaemon(program, { 'membership/profiles.ts': 'bench/fleet/profiles.ts' })
const box = await sandbox()
const finished = new AbortController()
const daemons: Daemon[] = []
const figures: Figure[] = []
/** How often the first daemon has seen a member take each status. Suspicions are gossiped, so it sees them all. */
const seen = { suspect: 0, failed: 0 }

try {
  await phase('start and join', formFleet)
  await phase('at rest', () => sleep(REST_MS))
  await phase('deploy', deploy)
  const pids = daemons.map(daemon => daemon.process.pid!)
  const peaks = pids.map(pid => residentMb(pid, 'VmHWM'))
  const serving = (await Promise.all(daemons.map((_, index) => isServing(index)))).filter(Boolean).length
  report('fleet', [
    ...figures,
    { what: 'deploy: hosts that serve the app', value: serving, unit: '', target: `${COUNT}`, held: serving === COUNT },
    { what: 'deploy: peak memory of a daemon, mean', value: mean(peaks), unit: 'MB' },
    { what: 'deploy: peak memory of a daemon, largest', value: Math.max(...peaks), unit: 'MB' },
  ])
} finally {
  finished.abort()
  await box.close()
}

async function phase(name: string, work: () => Promise<unknown>): Promise<void> {
  const used = (): number => cpuSeconds(...daemons.map(daemon => daemon.process.pid!))
  const before = { ...seen, cpu: used() }
  const elapsed = stopwatch()
  await work()
  const { seconds, busyPercent } = elapsed()
  const measured = [
    { what: `${name}: time`, value: seconds, unit: 's' },
    { what: `${name}: CPU time of a daemon, mean`, value: (used() - before.cpu) / COUNT, unit: 's' },
    { what: `${name}: CPU use`, value: busyPercent, unit: `% of ${cpus().length}` },
    { what: `${name}: suspicions`, value: seen.suspect - before.suspect, unit: '' },
    { what: `${name}: members marked failed`, value: seen.failed - before.failed, unit: '' },
  ]
  for (const { what, value, unit } of measured) say(`${what}: ${value.toFixed(2)} ${unit}`)
  figures.push(...measured)
}

/** Ends when every daemon has logged that it is ready, and the first and the last see all as alive. */
async function formFleet(): Promise<void> {
  const first = await start(0, { init: true })
  void countStatuses(first)
  const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
  const joiners = Array.from({ length: COUNT - 1 }, (_, index) => index + 1)
  const limit = pLimit(cpus().length)
  await Promise.all(joiners.map(index => limit(() => untilIdle().then(() => start(index, { join: [token] })))))
  for (const daemon of [first, daemons.at(-1)!])
    await eventually(
      `${daemon.name} to see ${COUNT} members alive`,
      async () => {
        const { members } = await clientOf(daemon).call('GET /v1/members')
        return members.filter(({ status }) => status === 'alive').length === COUNT
      },
      { seconds: PATIENCE_SECONDS, everyMs: 500 },
    )
}

/** Lets the fleet absorb the last joins. Otherwise handshakes time out, and repeating them takes all the time. */
async function untilIdle(): Promise<void> {
  for (let tries = 0; tries < 40; tries++) {
    const elapsed = stopwatch()
    await sleep(250)
    if (elapsed().busyPercent < 92) return
  }
}

async function start(index: number, how: { init: true } | { join: string[] }): Promise<Daemon> {
  const daemon = await box.start({
    ...how,
    name: `n${index}`,
    group: 'web',
    program,
    readySeconds: PATIENCE_SECONDS,
    within: index < FAVOURED ? [] : ['nice', '-n', '10'],
    listen: [`${addressOf(index)}:${DAEMON_PORT}`],
    // A dial-back that waits for a processor would look like NAT.
    flags: ['--profile', values.profile ?? 'wan', '--log-level', 'info', '--no-relay'],
  })
  if (daemons.push(daemon) % 10 === 0) say(`${daemons.length} daemons are ready`)
  return daemon
}

async function countStatuses(observer: Daemon): Promise<void> {
  const statuses = new Map<string, string>()
  try {
    for await (const { members } of clientOf(observer).updates('GET /v1/members/watch', {}))
      for (const { id, status } of members) {
        if (statuses.get(id) !== status && (status === 'suspect' || status === 'failed')) seen[status] += 1
        statuses.set(id, status)
      }
  } catch (error) {
    if (!finished.signal.aborted) throw error
  }
}

async function deploy(): Promise<void> {
  const dir = join(box.dir, 'shop')
  mkdirSync(dir)
  writeFileSync(join(dir, 'payload'), randomBytes(PAYLOAD_BYTES))
  writeFileSync(
    join(dir, 'server.js'),
    `require('node:http').createServer((_, response) => response.end()).listen(${APP_PORT}, process.env.FLEET_ADDRESS)`,
  )
  const run = {
    command: ['node', 'server.js'],
    checks: [{ http: `http://\${FLEET_ADDRESS}:${APP_PORT}/`, interval: '10s', timeout: '30s' }],
  }
  writeFileSync(join(dir, 'deploy.yaml'), stringify({ name: 'shop', source: '.', run, rollout: ROLLOUT }))
  const { code, stdout, stderr } = await daemons[0]!.ctl('deploy', dir, '--timeout', `${PATIENCE_SECONDS}s`)
  if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}: ${stdout}${stderr}`)
}

function isServing(index: number): Promise<boolean> {
  return fetch(`http://${addressOf(index)}:${APP_PORT}/`).then(
    ({ ok }) => ok,
    () => false,
  )
}

/** Each host has a loopback address of its own, so that all can use the same ports. */
function addressOf(index: number): string {
  return `127.31.${Math.floor(index / 250)}.${(index % 250) + 1}`
}

function clientOf({ socket }: Daemon) {
  const endpoint = { address: `unix:${socket}` }
  return createClient({ endpoint, timeout: PATIENCE_SECONDS * 1_000, signal: finished.signal })
}

function say(text: string): void {
  process.stderr.write(`${new Date().toISOString()} ${text}\n`)
}
