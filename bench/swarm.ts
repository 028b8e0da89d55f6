// Distributes an image from one seed over slow links, comparing fleetd and BitTorrent with the theoretical minimum T*.
// `npm run bench -- swarm [--receivers 16 --mbit 8 --mib 64 --only links,fleetd,b4a3b74,aria2,http]`
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { unmet } from '../test/support/needs.ts'
import { NAMESPACES } from '../test/support/netns.ts'
import { CURRENT, RELEASED } from './builds.ts'
import { type Figure, median, report } from './report.ts'
import { aria2, type Contender, daemonsOf, http, links } from './swarm/contenders.ts'
import { createHosts, offload, sentBytes } from './swarm/hosts.ts'
import { cpuSeconds, stopwatch } from './usage.ts'

interface Setting {
  readonly receivers: number
  readonly mbit: number
  readonly contenders: readonly string[]
  /**
   * The performance target. fleetd's median time must exceed neither the median time of `rival` nor the theoretical
   * minimum T* multiplied by `times`.
   */
  readonly aim: { readonly rival: string; readonly times?: number }
}

const SETTINGS: readonly Setting[] = [
  { receivers: 8, mbit: 32, contenders: ['links', 'fleetd', RELEASED.name, 'aria2'], aim: { rival: RELEASED.name } },
  { receivers: 16, mbit: 8, contenders: ['links', 'fleetd', 'aria2'], aim: { rival: 'aria2', times: 1.15 } },
]
/** fleetd may use this many times the CPU time of aria2. */
const CPU_TIMES_ARIA2 = 1.5
const CONTENDERS = [links, daemonsOf(CURRENT), daemonsOf(RELEASED), aria2, http]

const { values } = parseArgs({
  options: {
    receivers: { type: 'string' },
    mbit: { type: 'string' },
    mib: { type: 'string', default: '64' },
    only: { type: 'string' },
    offload: { type: 'boolean', default: false },
  },
})
const missing = unmet(...NAMESPACES)
if (missing !== undefined) {
  process.stdout.write(`bench:swarm needs ${missing}\n`)
  process.exit(1)
}
const size = Number(values.mib) * 2 ** 20
/** The number of pieces in the formula for the minimum time, given an average chunk size of 64 KiB. */
const PIECES = size / (64 * 1024)

const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
const file = join(dir, 'bench.img')
writeFileSync(file, randomBytes(size), { flush: true })
try {
  for (const setting of chosenSettings())
    report(`swarm-${setting.receivers}${values.offload ? '-offload' : ''}`, await compare(setting))
} finally {
  rmSync(dir, { recursive: true, force: true })
}

function chosenSettings(): Setting[] {
  const receivers = values.receivers?.split(',').map(Number) ?? SETTINGS.map(setting => setting.receivers)
  return receivers.map(count => {
    const like = SETTINGS.find(setting => setting.receivers === count) ?? SETTINGS[0]!
    const contenders = values.only?.split(',') ?? like.contenders
    return { ...like, receivers: count, mbit: Number(values.mbit ?? like.mbit), contenders }
  })
}

async function compare(setting: Setting): Promise<Figure[]> {
  const { receivers, mbit, aim } = setting
  // The minimum distribution time T*, from Mundinger, Weber, Weiss: Optimal scheduling of peer-to-peer file
  // dissemination, J. Scheduling 2008.
  const limit = (size / ((mbit * 1e6) / 8)) * (1 + Math.floor(Math.log2(receivers)) / PIECES)
  const to = `${values.mib} MiB to ${receivers} at ${mbit} Mbit/s`
  const results = new Map<string, Awaited<ReturnType<typeof measure>>>()
  for (const contender of CONTENDERS.filter(({ name }) => setting.contenders.includes(name))) {
    const result = await measure(contender, setting)
    process.stdout.write(`${to}: ${contender.name} took ${result.median.toFixed(1)} s\n`)
    results.set(contender.name, result)
  }
  const most = Math.min((results.get(aim.rival)?.median ?? Infinity) / limit, aim.times ?? Infinity)
  const timed = (seconds: number) => ({ value: seconds / limit, unit: `T* (${seconds.toFixed(1)} s)` })
  const figures = [...results].flatMap(([name, { median, slowest, sent, cpu, busyPercent }]): Figure[] => {
    const isJudged = name === CURRENT.name && most < Infinity
    const goal = isJudged ? { target: `at most ${most.toFixed(2)} T*`, held: median / limit <= most } : {}
    return [
      { what: `${to}: ${name}, median receiver`, ...timed(median), ...goal },
      { what: `${to}: ${name}, slowest receiver`, ...timed(slowest) },
      { what: `${to}: ${name}, sent by the seed`, value: sent / size, unit: 'F' },
      ...(cpu > 0
        ? [{ what: `${to}: ${name}, CPU time`, value: (cpu * 2 ** 30) / (size * receivers), unit: 's a GiB' }]
        : []),
      // CPU use near 100% means that the bottleneck was this machine, which emulates all hosts and links.
      { what: `${to}: ${name}, CPU use`, value: busyPercent, unit: `% of ${cpus().length}` },
    ]
  })
  return [{ what: `${to}: the limit T*`, value: limit, unit: 's' }, ...figures, ...besideAria2(to, results)]
}

function besideAria2(to: string, results: ReadonlyMap<string, { median: number; cpu: number }>): Figure[] {
  const [ours, theirs] = [results.get(CURRENT.name), results.get(aria2.name)]
  if (ours === undefined || theirs === undefined) return []
  const ratio = (what: string, value: number, most: number): Figure => ({
    what: `${to}: fleetd / aria2, ${what}`,
    value,
    unit: 'x',
    target: `at most ${most}`,
    held: value <= most,
  })
  return [
    ratio('CPU time', ours.cpu / theirs.cpu, CPU_TIMES_ARIA2),
    ratio('median receiver', ours.median / theirs.median, 1),
  ]
}

async function measure(contender: Contender, { receivers, mbit }: Setting) {
  const hosts = createHosts(receivers, mbit)
  try {
    if (values.offload) for (const node of [hosts.seed, ...hosts.receivers]) offload(node)
    // Use a new directory for each run. A receiver that found the previous run's file would act as a seed.
    const started = await contender.start(hosts, file, mkdtempSync(join(dir, 'run-')))
    try {
      const used = (): number => cpuSeconds(...(started.pids?.() ?? []))
      const before = { sent: sentBytes(hosts.seed), cpu: used() }
      const elapsed = stopwatch()
      const seconds = await Promise.all(
        hosts.receivers.map(async (receiver, index) => {
          await started.fetch(receiver, index)
          return elapsed().seconds
        }),
      )
      return {
        median: median(seconds),
        slowest: Math.max(...seconds),
        cpu: used() - before.cpu,
        busyPercent: elapsed().busyPercent,
        sent: sentBytes(hosts.seed) - before.sent,
      }
    } finally {
      await started.close()
    }
  } finally {
    hosts.close()
  }
}
