// Measures what it costs a daemon to measure its apps, and whether it gossips for that. It takes about six minutes.
// `--apps 15`, `--files 1000` for each app's data, `--minutes 5`.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { processInfo } from '../daemon/host/drivers/process/process-table.ts'
import { PACES } from '../daemon/host/usage/data-sizes.ts'
import { type AppUsage, USAGE_HISTORY, type UsageView } from '../protocol/index.ts'
import { deploy, untilAlive, writeFiles } from '../test/process/deploy/fleet.ts'
import { type Daemon, sandbox } from '../test/support/daemons.ts'
import { fetchFrom, getJson } from '../test/support/http.ts'
import { median, report } from './report.ts'
import { liveCpuSeconds, SETTLE_SECONDS, sum } from './usage.ts'

const { values } = parseArgs({
  options: {
    apps: { type: 'string', default: '15' },
    files: { type: 'string', default: '1000' },
    minutes: { type: 'string', default: '5' },
  },
})
const [APPS, FILES, MINUTES] = [values.apps, values.files, values.minutes].map(Number) as [number, number, number]
const { stepMs } = USAGE_HISTORY
/** A minute is cut into slices, each with the same number of the daemon's polls. */
const SLICE_MS = 6_000
const LEAD_MS = 500
const ASKING_SLICE = 7
const TARGET_PERCENT = 0.1

const box = await sandbox()
try {
  const [peer, host] = (await box.fleet(2, at => ({
    group: at === 0 ? 'ops' : 'web',
    flags: ['--profile', 'lan', '--log-level', 'info'],
  }))) as [Daemon, Daemon]
  await untilAlive(peer, 2)
  for (let app = 0; app < APPS; app++) await deployApp(host, `app${app}`)
  await usageOf(host)
  const gossiping = sleep(SETTLE_SECONDS * 1_000).then(() => gossipHeard(peer))
  const minutes: Minute[] = []
  while (minutes.length < MINUTES) minutes.push(await measureMinute(host))
  const gossip = (await gossipHeard(peer)) - (await gossiping)
  const sampleMs = median(minutes.map(({ sampleMs }) => sampleMs))
  const walks = minutes.flatMap(({ walkMs }) => walkMs ?? [])
  if (walks.length === 0) throw new Error('the machine is too busy for the daemon to measure all data once a minute')
  const cycleMs = PACES.unwatched.minMs
  const percent = (100 * (median(walks) + (sampleMs * cycleMs) / stepMs)) / cycleMs
  report('metering', [
    { what: 'CPU time of a sample', value: sampleMs, unit: 'ms' },
    { what: 'CPU time to measure all data', value: median(walks), unit: 'ms' },
    {
      what: `${APPS} apps: CPU`,
      value: percent,
      unit: '% of a core',
      target: `at most ${TARGET_PERCENT}`,
      held: percent <= TARGET_PERCENT,
    },
    { what: 'gossip meanwhile', value: gossip, unit: 'messages', target: 'none', held: gossip === 0 },
  ])
} finally {
  await box.close()
}

/** Deploys a program with three processes and no cgroup, which is the costlier kind to measure. */
async function deployApp(host: Daemon, name: string): Promise<void> {
  const file = { name, group: 'web', run: { command: 'sleep 3600 & sleep 3600 & wait' } }
  const { code, stderr } = await deploy(host, writeFiles(join(box.dir, name), { name }), file)
  if (code !== 0) throw new Error(`cannot deploy ${name}: ${stderr}`)
  for (let at = 0; at < FILES; at++) {
    const directory = join(host.dir, 'data', name, `${at % 10}`)
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, `${at}`), 'row')
  }
}

interface Minute {
  readonly sampleMs: number
  /** Undefined unless the data of every app was measured again. */
  readonly walkMs: number | undefined
}

/**
 * Takes the CPU time of the daemon and its helpers in each slice, beyond that of a typical one. The daemon samples in
 * the first. In the last it is asked for its figures, so that it walks all data without a wait of ten minutes.
 */
async function measureMinute(host: Daemon): Promise<Minute> {
  const pid = host.process.pid!
  const total = (): number => 1_000 * liveCpuSeconds(pid) + 10 * processInfo(pid)!.childTicks
  await sleep(stepMs - ((Date.now() + LEAD_MS) % stepMs))
  const began = Date.now()
  const slices: number[] = []
  while (slices.length <= ASKING_SLICE) {
    const before = total()
    await Promise.all([sleep(SLICE_MS), slices.length === ASKING_SLICE && usageOf(host)])
    slices.push(total() - before)
  }
  const typical = median(slices.slice(1, -1))
  const apps = await usageOf(host)
  const sampled = apps.filter(({ history }) => history!.some(({ at, memoryBytes }) => at > began && memoryBytes > 0))
  if (sampled.length !== APPS) throw new Error(`the daemon has sampled only ${sampled.length} of ${APPS} apps`)
  const isWalked = apps.every(({ data }) => data!.measuredAt > began && data!.bytes > FILES)
  return { sampleMs: slices[0]! - typical, walkMs: isWalked ? slices[ASKING_SLICE]! - typical : undefined }
}

async function usageOf(host: Daemon): Promise<readonly AppUsage[]> {
  return (await getJson<UsageView>(host, '/v1/usage?group=web&history=true')).hosts[0]!.apps
}

async function gossipHeard({ socket }: Daemon): Promise<number> {
  const { body } = await fetchFrom(socket, '/metrics')
  return sum([...body.matchAll(/^fleet_gossip_messages_total\S* (\d+)$/gm)].map(([, count]) => Number(count)))
}
