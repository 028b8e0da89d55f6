// Measures how long a client on another host is still sent to an instance that has stopped.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { json, text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { answering, type Machine, type Site } from '../../test/netns/private-network/site.ts'
import { spawnWithin } from '../../test/support/isolated-host.ts'
import { eventually } from '../../test/support/wait.ts'
import { type Figure, median } from '../report.ts'
import { addressOf, assertSucceeded, containerOf, deployApp, engineOf, inside, pidOf } from './containers.ts'

const TARGET_MS = 1_000
/** A restarted instance waits this long before it listens, so it cannot hide that it still gets connections. */
const START_SECONDS = 4
/** How long the client runs before the fault. */
const WARM_UP_MS = 1_500

/** Connects every 5 ms until its input ends, and prints when each failed connection began. */
const CLIENT = `
const [failed, open] = [[], new Set()]
const timer = setInterval(() => {
  const at = Date.now()
  const socket = require('node:net').connect({ host: process.argv[1], port: 80, timeout: 900 })
  open.add(socket)
  socket.on('connect', () => socket.resetAndDestroy()).on('timeout', () => socket.destroy(new Error()))
  socket.on('error', () => failed.push(at)).on('close', () => open.delete(socket))
}, 5)
process.stdin.resume().on('end', () => clearInterval(timer))
process.on('exit', () => console.log(JSON.stringify(failed)))`

const FAULTS: Readonly<Record<string, (host: Machine) => Promise<unknown>>> = {
  'is stopped by fleetd': async ({ name, daemon }) =>
    assertSucceeded(await daemon.ctl('restart', 'bench-web', '--node', name)),
  crashes: async host => process.kill(pidOf(host, 'web'), 'SIGKILL'),
  'is killed through the engine': host =>
    text(spawnWithin(host.within, engineOf(host), 'kill', containerOf(host, 'web')).stdout!),
}

export async function measureStops(site: Site, count: number): Promise<Figure[]> {
  const [from, ...hosts] = site.machines as [Machine, ...Machine[]]
  const { script, files = {} } = answering(80, 'web')
  const web = { script: `{ sleep ${START_SECONDS}; exec ${script}; }`, files, run: { checks: [{ tcp: 80 }] } }
  await deployApp(site, { name: 'web', hosts: hosts.map(({ name }) => name), ...web })
  await deployApp(site, { name: 'client', hosts: [from.name], script: 'sleep 86400' })
  const figures: Figure[] = []
  for (const [fault, cause] of Object.entries(FAULTS)) {
    const times = new Map(hosts.map((host): [Machine, number[]] => [host, []]))
    for (let round = 0; round < count; round++)
      for (const host of hosts) {
        await untilServing(from, hosts.length)
        const ms = await lastFailureAfter(from, host, cause)
        process.stderr.write(`an instance ${fault} under ${engineOf(host)}: ${ms} ms\n`)
        times.get(host)!.push(ms)
      }
    for (const [host, each] of times) {
      const [what, value] = [`last connection to an instance that ${fault}, ${engineOf(host)}`, Math.max(...each)]
      figures.push({ what: `${what}, median`, value: median(each), unit: 'ms' })
      figures.push({
        what: `${what}, worst`,
        value,
        unit: 'ms',
        target: `at most ${TARGET_MS}`,
        held: value <= TARGET_MS,
      })
    }
  }
  return figures
}

async function untilServing(from: Machine, count: number): Promise<void> {
  const serving = (): number => Number(from.sh('getent hosts instances.web.bench.stack.fleet | wc -l'))
  await eventually('all instances to serve', () => serving() === count, { seconds: 90, everyMs: 250 })
}

/** Returns the time from the end of the instance's process to the last connection that failed, or 0 if none did. */
async function lastFailureAfter(
  from: Machine,
  host: Machine,
  cause: (host: Machine) => Promise<unknown>,
): Promise<number> {
  const pid = pidOf(host, 'web')
  const client = spawnWithin(inside(from, 'client'), process.execPath, '-e', CLIENT, addressOf(from, 'web'))
  const failures = json(client.stdout!) as Promise<number[]>
  await once(client, 'spawn')
  await sleep(WARM_UP_MS)
  const ended = eventually('the instance to end', () => hasEnded(pid) && Date.now(), { seconds: 60, everyMs: 2 })
  const [endedAt] = await Promise.all([ended, cause(host)])
    .finally(() => sleep(START_SECONDS * 1_000))
    .finally(() => client.stdin!.end())
  return Math.max(0, ...(await failures).map(at => at - Number(endedAt)))
}

function hasEnded(pid: number): boolean {
  try {
    // The kernel takes a process's memory first, and it may linger for a while after that.
    return readFileSync(`/proc/${pid}/cmdline`).byteLength === 0
  } catch {
    return true
  }
}
