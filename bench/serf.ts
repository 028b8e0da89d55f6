// Measures fleetd and then Serf, both through Serf's RPC protocol. Each agent has its own network namespace on a shared
// bridge. Needs root, iproute2, nftables and serf.
// `npm run bench -- serf [--count 20,50 --loss-seconds 300]`
// `--bridge-only` instead measures failure detection with and without a container bridge on every host.
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Figure, report } from './report.ts'
import { fleetd, type System, serf } from './serf/fleets.ts'
import { createPlace, type Place, setContainerBridges } from './serf/lan.ts'
import { type Detection, type Measured, measure, measureDetection, type Settings } from './serf/measure.ts'

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '20,50' },
    'loss-seconds': { type: 'string', default: '300' },
    /** Measures only `fleetd` or only `serf`, and skips the comparison table. */
    only: { type: 'string' },
    'bridge-only': { type: 'boolean', default: false },
    inside: { type: 'string' },
  },
})
const counts = values.count.split(',').map(Number)
if (values.inside !== undefined) await compare(JSON.parse(values.inside) as Place)
else outside()

/** Creates the hosts' network namespaces, and reruns this script in the namespace of the RPC client. */
function outside(): void {
  const missing = ['ip', 'nft', 'serf'].filter(program => spawnSync('which', [program]).status !== 0)
  if (process.getuid?.() !== 0 || missing.length > 0) {
    process.stdout.write(
      `bench:serf is skipped: it needs root, iproute2, nftables and serf${missing.length > 0 ? `; missing here: ${missing.join(', ')}` : ''}\n`,
    )
    return
  }
  const { place, close } = createPlace(Math.max(...counts))
  try {
    const again = [...process.execArgv, ...process.argv.slice(1), '--inside', JSON.stringify(place)]
    const { status } = spawnSync('ip', ['netns', 'exec', place.asker, process.execPath, ...again], { stdio: 'inherit' })
    process.exitCode = status ?? 1
  } finally {
    close()
  }
}

async function compare(place: Place): Promise<void> {
  if (values['bridge-only']) return compareWithBridges(place, Math.min(...counts))
  for (const count of counts)
    await withSettings(place, count, async settings => {
      if (values.only !== undefined) {
        const system = values.only === 'serf' ? serf : fleetd()
        process.stdout.write(`${JSON.stringify(await measure(system, settings), undefined, 1)}\n`)
        return
      }
      const ours = await measure(fleetd(), settings)
      const theirs = await measure(serf, settings)
      report(`serf-${count}`, figures(ours, theirs, settings.lossSeconds))
    })
}

/** Runs a measurement with a temporary directory of its own. */
async function withSettings<T>(place: Place, count: number, run: (settings: Settings) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
  const lossSeconds = Number(values['loss-seconds'])
  try {
    return await run({ count, dir, place, crashes: 5, silences: 3, events: 150, quietSeconds: 60, lossSeconds })
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

async function compareWithBridges(place: Place, count: number): Promise<void> {
  const detect = async (system: System) => ({
    ...(await withSettings(place, count, settings => measureDetection(system, settings))),
    load: loadavg()[0]!,
  })
  const plain = await detect(fleetd())
  setContainerBridges(place, true)
  const bridged = await detect(fleetd())
  const theirs = await detect(serf)
  setContainerBridges(place, false)
  const runs = Object.entries({ fleetd: plain, 'fleetd with docker0': bridged, 'serf with docker0': theirs })
  const row = (what: string, unit: string, of: (run: typeof plain) => number): Figure[] =>
    runs.map(([name, run]) => ({ what: `${what}, ${name}`, value: of(run), unit }))
  const detection = (what: string, kind: keyof Detection): Figure[] => {
    const ratio = mean(bridged[kind]) / mean(plain[kind])
    return [
      ...row(`${what} detected by every member, mean`, 's', run => mean(run[kind]) / 1_000),
      // Allow a ratio of up to 1.5, because probe timing is random and there are too few samples to average it out.
      {
        what: `${what}, with / without, fleetd with docker0`,
        value: ratio,
        unit: 'x',
        target: 'under 1.5',
        held: ratio < 1.5,
      },
    ]
  }
  report('serf-bridge', [
    ...row('members', '', () => count),
    ...detection('kill -9', 'crash'),
    ...detection('silent host', 'silent'),
    ...row("the machine's load average", '', ({ load }) => load),
  ])
}

function figures(ours: Measured, theirs: Measured, lossSeconds: number): Figure[] {
  const times = (what: string, of: (measured: Measured) => number, ahead: number): Figure[] => [
    { what: `${what}, fleetd`, value: of(ours) / 1_000, unit: 's' },
    { what: `${what}, serf`, value: of(theirs) / 1_000, unit: 's' },
    {
      what: `${what}, serf / fleetd`,
      value: of(theirs) / of(ours),
      unit: 'x',
      ...(ahead === 0 ? {} : { target: `at least ${ahead}`, held: of(theirs) >= ahead * of(ours) }),
    },
  ]
  const both = (what: string, unit: string, of: (measured: Measured) => number): Figure[] => [
    { what: `${what}, fleetd`, value: of(ours), unit },
    { what: `${what}, serf`, value: of(theirs), unit },
  ]
  const aim = (what: string, unit: string, of: (measured: Measured) => number, under: number): Figure[] => [
    { what: `${what}, fleetd`, value: of(ours), unit, target: `under ${under}`, held: of(ours) < under },
    { what: `${what}, serf`, value: of(theirs), unit },
  ]
  return [
    ...times('full membership after the last start', ({ joined }) => joined, 0),
    ...times('kill -9 detected by every member, mean', ({ crash }) => mean(crash), 3),
    ...times('silent host detected by every member, mean', ({ silent }) => mean(silent), 3),
    ...times('event delivery, p50', ({ events }) => quantile(events, 0.5), 0),
    ...times('event delivery, p99', ({ events }) => quantile(events, 0.99), 2),
    {
      what: `false failures in ${lossSeconds} s of loss and stops, fleetd`,
      value: ours.falselyFailed,
      unit: '',
      target: 'at most a tenth',
      held: ours.falselyFailed <= theirs.falselyFailed / 10,
    },
    { what: `false failures in ${lossSeconds} s of loss and stops, serf`, value: theirs.falselyFailed, unit: '' },
    ...both('members affected', '', ({ membersFalselyFailed }) => membersFalselyFailed),
    ...aim('resident memory, mean', 'MB', ({ residentMb }) => residentMb, 75),
    ...aim('CPU when idle, mean', '% of a core', ({ processorPercent }) => processorPercent, 0.5),
    ...both('sent when idle, mean', 'B/s', ({ bytesPerSecond }) => bytesPerSecond),
  ]
}

function mean(samples: readonly number[]): number {
  return samples.reduce((sum, value) => sum + value, 0) / samples.length
}

function quantile(samples: readonly number[], share: number): number {
  return [...samples].sort((a, b) => a - b)[Math.min(samples.length - 1, Math.floor(share * samples.length))]!
}
