// For each of several fleet sizes, starts that many real daemons on one machine and measures one `fleetctl deploy`:
// `npm run bench -- fleet [--count 10,100] [--profile lan] [--rest 65]`.
import { cpus } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { bundleDaemon } from '../build.mjs'
import { FLEETD, sandbox } from '../test/support/daemons.ts'
import { describe, growth, type Samples, scrape, total } from './fleet/counters.ts'
import { LoopbackFleet, say } from './fleet/loopback-fleet.ts'
import { type Figure, median, report } from './report.ts'
import { cpuSeconds, mean, residentMb, stopwatch } from './usage.ts'

const DEFAULT_COUNTS = '10,100'
const { values } = parseArgs({
  options: {
    count: { type: 'string', default: DEFAULT_COUNTS },
    profile: { type: 'string' },
    /**
     * How long to wait after the last join, in seconds. Members need a minute to close their unused connections and to
     * gossip the signed checkpoints of their audit logs.
     */
    rest: { type: 'string', default: '65' },
  },
})
/** How long to keep measuring after fleetctl returns, while the last health reports are still in flight. */
const TAIL_MS = 3_000
/**
 * The number of hosts whose metrics are scraped, including the voters. Only a sample is scraped, because each scrape
 * costs a daemon 100 ms.
 */
const SCRAPED = 16
const HOST_CPU = 'deploy, CPU time of the median host'

const program = values.profile === undefined ? join(dirname(FLEETD), 'test/patient/fleetd.js') : FLEETD
if (program !== FLEETD) await bundleDaemon(program, { 'membership/profiles.ts': 'bench/fleet/profiles.ts' })

const atMost = (what: string, value: number, unit: string, limit: number): Figure => ({
  what,
  value,
  unit,
  target: `at most ${limit}`,
  held: value <= limit,
})

const figures: Figure[] = []
let smallest: number | undefined
for (const count of values.count.split(',').map(Number)) {
  const measured = await measure(count)
  const cpu = measured.find(({ what }) => what === HOST_CPU)!.value
  if (smallest !== undefined) measured.push(atMost(`${HOST_CPU} / that in the first column`, cpu / smallest, 'x', 1.5))
  smallest ??= cpu
  figures.push(...measured.map(figure => ({ ...figure, what: `${count} hosts: ${figure.what}` })))
}
report(values.count === DEFAULT_COUNTS ? 'fleet' : `fleet-${values.count}`, figures)

async function measure(count: number): Promise<Figure[]> {
  const box = await sandbox()
  const finished = new AbortController()
  const fleet = new LoopbackFleet(box, { count, program, profile: values.profile ?? 'wan', signal: finished.signal })
  try {
    const joining = await phase(fleet, 'start and join', () => fleet.form())
    const scraped = [fleet.outsider!, ...fleet.hosts.slice(0, SCRAPED)]
    await Promise.all(scraped.map(scrape))
    await sleep(Number(values.rest) * 1_000)
    const operator = await fleet.operatorHost()
    const before = await Promise.all(scraped.map(scrape))
    const deploying = await phase(fleet, 'deploy', () => fleet.deploy(operator), TAIL_MS)
    const after = await Promise.all(scraped.map(scrape))
    const serving = await fleet.countServing()
    const peaks = fleet.hosts.map(({ process }) => residentMb(process.pid!, 'VmHWM'))
    const largestAnnouncement = Math.max(...after.map(samples => total(samples, 'fleet_ledger_notice_max_bytes')))
    return [
      ...joining,
      ...deploying,
      { what: 'hosts that serve the app', value: serving, unit: '', target: `${count}`, held: serving === count },
      ...trafficOf(
        count,
        after.map((samples, at) => growth(before[at]!, samples)),
      ),
      atMost('largest announcement', largestAnnouncement, 'B', 2_000),
      { what: 'peak memory of a daemon, mean', value: mean(peaks), unit: 'MB' },
      { what: 'peak memory of a daemon, largest', value: Math.max(...peaks), unit: 'MB' },
    ]
  } finally {
    finished.abort()
    await box.close()
  }
}

async function phase(fleet: LoopbackFleet, name: string, work: () => Promise<void>, tailMs = 0): Promise<Figure[]> {
  const used = (): number[] => fleet.hosts.map(({ process }) => cpuSeconds(process.pid!))
  const before = { ...fleet.seen, cpu: used() }
  const elapsed = stopwatch()
  await work()
  const { seconds, busyPercent } = elapsed()
  await sleep(tailMs)
  const cpu = used().map((after, at) => after - (before.cpu[at] ?? 0))
  const measured = [
    { what: `${name}, time`, value: seconds, unit: 's' },
    { what: `${name}, CPU time of the median host`, value: median(cpu), unit: 's' },
    { what: `${name}, CPU time of the busiest host`, value: Math.max(...cpu), unit: 's' },
    { what: `${name}, CPU use`, value: busyPercent, unit: `% of ${cpus().length}` },
    { what: `${name}, suspicions`, value: fleet.seen.suspect - before.suspect, unit: '' },
    { what: `${name}, members marked failed`, value: fleet.seen.failed - before.failed, unit: '' },
  ]
  for (const { what, value, unit } of measured) say(`${what}: ${value.toFixed(2)} ${unit}`)
  return measured
}

function trafficOf(count: number, [outsider, ...hosts]: readonly Samples[]): Figure[] {
  const accepts = (samples: Samples): number => total(samples, 'fleet_ledger_rounds_total{phase="accept"}')
  const leader = hosts.reduce((a, b) => (accepts(b) > accepts(a) ? b : a))
  const typical = (prefix: string): number => median(hosts.map(samples => total(samples, prefix)))
  say(`the leading voter: ${describe(leader)}`)
  say(`another host: ${describe(hosts.at(-1)!)}`)
  const heard = Math.max(...hosts.map(samples => total(samples, 'fleet_gossip_messages_total')))
  const received = total(outsider!, 'fleet_network_received_bytes_total') / 1_000
  return [
    atMost('gossip messages that a host hears, most', heard, '', 1.5 * count + 30),
    {
      what: 'sent by the median host, without the image',
      value: typical('fleet_network_sent_bytes_total') / 1_000,
      unit: 'kB',
    },
    { what: 'new connections of the median host', value: typical('fleet_connections_total'), unit: '' },
    { what: 'ledger rounds of the leading voter', value: total(leader, 'fleet_ledger_rounds_total'), unit: '' },
    { what: 'its announcements', value: total(leader, 'fleet_ledger_notices_total'), unit: '' },
    atMost('its requests for each host', total(leader, 'fleet_requests_total') / count, '', 4),
    atMost('received by a host of another group, for each host', received / count, 'kB', 4),
  ]
}
