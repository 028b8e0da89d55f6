// Measures what it costs a new host to start and join four others, and how long hosts that start together take to form
// a fleet, beside release 0.3. It needs root. `--rounds 5`, `--together 30` (0 leaves that part out).
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildRelease, V0_3 } from '../test/compat/old-build.ts'
import { allSee, allSeeAlive, hostsOn, on } from '../test/netns/support.ts'
import { type Daemon, FLEETD, sandbox } from '../test/support/daemons.ts'
import { createWorld, type Host } from '../test/support/netns.ts'
import { type Figure, median, report } from './report.ts'
import { liveCpuSeconds, stopwatch } from './usage.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '5' }, together: { type: 'string', default: '30' } },
})
const [ROUNDS, TOGETHER] = [Number(values.rounds), Number(values.together)]
const MEMBERS = 4
/** The join includes the requests that follow on each new link. */
const TAIL_MS = 3_000
const RELEASED = V0_3.commit.slice(0, 7)
await buildRelease(V0_3)

interface Cost {
  /** In multiples of an empty Node's CPU time. */
  readonly cpu: number
  readonly packetsPerLink: number
}

/** Runs `measure` with a fleet of `members`, and `spare` more hosts that it may start. */
async function withFleet<T>(
  program: string,
  { members, spare }: { members: number; spare: number },
  measure: (fleet: Daemon[], hosts: Host[], join: (host: Host) => Promise<Daemon>) => Promise<T>,
): Promise<T> {
  const [box, world] = [await sandbox(), createWorld()]
  try {
    const hosts = hostsOn(world, world.lan(), members + spare)
    const options = { program, flags: ['--profile', 'lan', '--log-level', 'info'], readySeconds: 900 }
    const fleet = await box.fleet(members, index => ({ ...on(hosts[index]!), ...options }))
    await allSeeAlive(fleet)
    const { token } = await fleet[0]!.json<{ token: string }>('invite', '--ttl', '1h')
    return await measure(fleet, hosts.slice(members), host => box.start({ ...on(host), ...options, join: [token] }))
  } finally {
    await box.close()
    world.close()
  }
}

function emptyNodeSeconds(): number {
  const script = 'const { user, system } = process.cpuUsage(); fs.writeSync(1, `${(user + system) / 1e6}`)'
  return median(Array.from({ length: 9 }, () => Number(execFileSync(process.execPath, ['-e', script], { env: {} }))))
}

function packetsOf(host: Host): number {
  const [{ stats64 }] = JSON.parse(host.run('ip', '-json', '-statistics', 'link', 'show', 'eth0'))
  return stats64.rx.packets + stats64.tx.packets
}

const joinCost = (program: string): Promise<Cost> =>
  withFleet(program, { members: MEMBERS, spare: 1 }, async (fleet, [host], join) => {
    await sleep(TAIL_MS)
    const [empty, before] = [emptyNodeSeconds(), packetsOf(host!)]
    const daemon = await join(host!)
    // The new host is not asked, since its API would load.
    await allSee(fleet, Object.fromEntries([...fleet, daemon].map(({ name }) => [name, 'alive'])))
    await sleep(TAIL_MS)
    return { cpu: liveCpuSeconds(daemon.process.pid!) / empty, packetsPerLink: (packetsOf(host!) - before) / MEMBERS }
  })

const secondsToForm = (program: string): Promise<number> =>
  withFleet(program, { members: 1, spare: TOGETHER - 1 }, async (fleet, hosts, join) => {
    const elapsed = stopwatch()
    await allSeeAlive([...fleet, ...(await Promise.all(hosts.map(join)))], 900)
    return elapsed().seconds
  })

const atMost = (what: string, value: number, unit: string, limit: number): Figure => ({
  what,
  value,
  unit,
  target: `at most ${Number(limit.toFixed(1))}`,
  held: value <= limit,
})

const rounds: { own: Cost; released: Cost }[] = []
while (rounds.length < ROUNDS) rounds.push({ own: await joinCost(FLEETD), released: await joinCost(V0_3.fleetd) })
const typical = (build: 'own' | 'released', key: keyof Cost): number => median(rounds.map(each => each[build][key]))
const figures: Figure[] = [
  atMost('fleetd: CPU time to start and join', typical('own', 'cpu'), 'times an empty Node', 12),
  { what: `${RELEASED}: CPU time to start and join`, value: typical('released', 'cpu'), unit: 'times an empty Node' },
  atMost('fleetd: packets for each link', typical('own', 'packetsPerLink'), '', 60),
  { what: `${RELEASED}: packets for each link`, value: typical('released', 'packetsPerLink'), unit: '' },
]
if (TOGETHER > 0) {
  const [own, released] = [await secondsToForm(FLEETD), await secondsToForm(V0_3.fleetd)]
  figures.push(atMost(`fleetd: ${TOGETHER} hosts form a fleet`, own, 's', released / 3), {
    what: `${RELEASED}: ${TOGETHER} hosts form a fleet`,
    value: released,
    unit: 's',
  })
}
report('join', figures)
