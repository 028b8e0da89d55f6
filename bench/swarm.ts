// One image from one seed to many receivers behind slow links: fleetd's swarm, BitTorrent and plain HTTP beside the physical limit.
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { cannot } from '../test/support/netns.ts'
import { type Figure, report } from './report.ts'
import { aria2, type Contender, fleetd, http, links } from './swarm/contenders.ts'
import { createHosts, offload, sentBytes } from './swarm/hosts.ts'

const { values } = parseArgs({
  options: {
    receivers: { type: 'string', default: '8,16' },
    mib: { type: 'string', default: '64' },
    mbit: { type: 'string', default: '32' },
    only: { type: 'string', default: 'links,fleetd,aria2,http' },
    offload: { type: 'boolean', default: false },
  },
})
if (cannot !== undefined) {
  process.stdout.write(`bench:swarm needs network namespaces: ${cannot}\n`)
  process.exit(1)
}
const size = Number(values.mib) * 2 ** 20
const mbit = Number(values.mbit)
/** Chunks of 64 KiB on average: the pieces that the limit counts with. */
const PIECES = size / (64 * 1024)
const TARGET = { median: 1.15, slowest: 1.3, upload: 1.3 }

const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
const file = join(dir, 'bench.img')
writeFileSync(file, randomBytes(size))
const figures: Figure[] = []
try {
  for (const receivers of values.receivers.split(',').map(Number)) {
    // Mundinger, Weber, Weiss: Optimal scheduling of peer-to-peer file dissemination, J. Scheduling 2008.
    const limit = (size / ((mbit * 1e6) / 8)) * (1 + Math.floor(Math.log2(receivers)) / PIECES)
    const to = `${values.mib} MiB to ${receivers} at ${mbit}mbit`
    figures.push({ what: `${to}: the limit T*`, value: limit, unit: 's' })
    for (const contender of [links, fleetd, aria2, http]) {
      if (!values.only.split(',').includes(contender.name)) continue
      process.stdout.write(`${to}: ${contender.name} ...\n`)
      const { median, slowest, upload, busy } = await measure(contender, receivers)
      const what = `${to}: ${contender.name}`
      const ours = contender === fleetd
      const figure = (name: string, value: number, times: string, unit: string, target: number): void => {
        const goal = { target: `at most ${target} ${times}`, held: value <= target }
        figures.push({ what: `${what}, ${name}`, value, unit: `${times}${unit}`, ...(ours ? goal : {}) })
      }
      figure('median receiver', median / limit, 'T*', ` (${median.toFixed(1)} s)`, TARGET.median)
      figure('slowest receiver', slowest / limit, 'T*', ` (${slowest.toFixed(1)} s)`, TARGET.slowest)
      figure('sent by the seed', upload / size, 'F', '', TARGET.upload)
      // Near 100 it is this machine that was measured, which plays all hosts and their links.
      figures.push({ what: `${what}, CPU use`, value: 100 * busy, unit: `% of ${cpus().length}` })
    }
  }
} finally {
  rmSync(dir, { recursive: true, force: true })
}
report(values.offload ? 'swarm-offload' : 'swarm', figures)

/** Of an average processor, so far. Milliseconds. */
function idleTime(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0) / cpus().length
}

async function measure(contender: Contender, receivers: number) {
  const hosts = createHosts(receivers, mbit)
  try {
    if (values.offload) for (const node of [hosts.seed, ...hosts.receivers]) offload(node)
    // A folder for each run: a receiver that found the file of the run before would be a seed.
    const started = await contender.start(hosts, file, mkdtempSync(join(dir, 'run-')))
    try {
      const before = sentBytes(hosts.seed)
      const idleBefore = idleTime()
      const began = performance.now()
      const seconds = await Promise.all(
        hosts.receivers.map(async (receiver, index) => {
          await started.fetch(receiver, index)
          return (performance.now() - began) / 1000
        }),
      )
      seconds.sort((a, b) => a - b)
      return {
        median: seconds[Math.floor((seconds.length - 1) / 2)]!,
        slowest: seconds.at(-1)!,
        upload: sentBytes(hosts.seed) - before,
        busy: 1 - (idleTime() - idleBefore) / (performance.now() - began),
      }
    } finally {
      await started.close()
    }
  } finally {
    hosts.close()
  }
}
