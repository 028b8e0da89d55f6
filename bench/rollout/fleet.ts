import { mkdirSync } from 'node:fs'
import { cpus } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Daemon, DaemonOptions, Sandbox } from '../../test/support/daemons.ts'
import { disruptions, mostAtOnce } from '../../test/support/disruptions.ts'
import { eventually } from '../../test/support/wait.ts'
import { startLoad } from './load.ts'
import { mean, type Rolled, type Setting, writeVersion } from './setting.ts'

/** The maximum number of daemons that start concurrently. It is low because all share one machine's CPUs. */
const AT_ONCE = 2
/** This port is below ip_local_port_range, to avoid collisions with the daemons' thousands of outgoing connections. */
const FIRST_PORT = 20_000

interface Member {
  readonly status: string
  readonly health: string
  readonly layers: readonly { readonly layer: string; readonly version: string; readonly state: string }[]
}

/** Starts real daemons that each run a small web server, and updates them to v2 with `fleetctl rollout start`. */
export async function rollByFleetd(box: Sandbox, { count, budget, minHealthy }: Setting): Promise<Rolled> {
  const ports = Array.from({ length: count }, (_, at) => FIRST_PORT + at)
  const options = (at: number): Partial<DaemonOptions> => ({
    group: 'web',
    // Use the wan timeouts: with 50 daemons on one machine, scheduling delays exceed LAN response times.
    flags: ['--profile', 'wan', '--log-level', 'info'],
    layers: {
      app: {
        driver: 'process',
        command: ['node', 'server.js'],
        env: { PORT: `${ports[at]}` },
        stopTimeout: '2s',
        checks: [{ name: 'http', http: `http://127.0.0.1:${ports[at]}/`, interval: '2s', timeout: '2s', failures: 3 }],
      },
    },
  })
  const first = await box.start({ name: 'n0', init: true, ...options(0) })
  const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
  for (const version of ['v1', 'v2']) {
    const dir = join(box.dir, version)
    mkdirSync(dir)
    writeVersion(dir, version)
    await first.json('image', 'build', dir, '--name', 'shop', '--version', version)
  }
  const roll = async (version: string, ...flags: string[]): Promise<void> => {
    const { code, stderr } = await first.ctl(
      ...['rollout', 'start', '--group', 'web', '--layer', 'app', '--image', `shop:${version}`],
      ...['--deadline', '2m', '--timeout', '900s', ...flags],
    )
    if (code !== 0) throw new Error(`the rollout ended with ${code}: ${stderr}`)
  }
  // Roll out v1 before the other hosts join, so that they install v1 as they join, without waiting for permits.
  await roll('v1', '--min-healthy', '100ms')
  const daemons = [first]
  for (let from = 1; from < count; from += AT_ONCE) {
    const more = Array.from({ length: Math.min(AT_ONCE, count - from) }, (_, at) => from + at)
    daemons.push(...(await Promise.all(more.map(at => box.start({ name: `n${at}`, join: [token], ...options(at) })))))
    let members: readonly Member[] = []
    await eventually(
      `${daemons.length} to run v1`,
      async () => {
        ;({ members } = await first.json<{ members: Member[] }>('members'))
        return members.filter(runsFirst).length === daemons.length
      },
      { seconds: 120, everyMs: 2_000, seen: () => members },
    )
    if (daemons.length % 10 < AT_ONCE) say(`${daemons.length} daemons run v1`)
  }
  await eventually('the machine to be quiet', async () => (await idleShare()) > 0.25, { seconds: 300 })
  say('the rollout begins')

  const watched = disruptions(daemons)
  watched.forget()
  const before = daemons.map(daemon => daemon.log().length)
  const load = startLoad(ports)
  const began = performance.now()
  await roll('v2', '--max-unavailable', `${budget}`, '--min-healthy', `${minHealthy}ms`)
  const seconds = (performance.now() - began) / 1_000
  const list = watched.list()
  const down = list.map(({ name, begin }) => {
    const at = daemons.findIndex(daemon => daemon.name === name)
    return (healthyAt(daemons[at]!, before[at]!) - minHealthy - begin) / 1_000
  })
  return { seconds, disrupt: mean(down), atOnce: mostAtOnce(list), ...(await load.stop()) }
}

const runsFirst = ({ status, health, layers }: Member): boolean =>
  status === 'alive' && health === 'passing' && layers.some(({ version }) => version === 'shop:v1')

/** Measures the fraction of time that the CPUs are idle, over five seconds. */
async function idleShare(): Promise<number> {
  const idle = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0)
  const all = (): number => cpus().reduce((sum, { times }) => sum + times.user + times.sys + times.irq + times.idle, 0)
  const before = { idle: idle(), all: all() }
  await sleep(5_000)
  return (idle() - before.idle) / (all() - before.all)
}

const say = (text: string): void => void process.stderr.write(`${new Date().toISOString()} ${text}\n`)

/** Reads from the daemon's log the time at which the host completed its minimum healthy period. */
function healthyAt(daemon: Daemon, from: number): number {
  const line = daemon
    .log()
    .slice(from)
    .split('\n')
    .find(text => text.includes('waiting for peers to confirm it'))
  if (line === undefined) throw new Error(`${daemon.name} was never healthy`)
  return Date.parse((JSON.parse(line) as { time: string }).time)
}
