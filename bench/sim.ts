// Simulates fleets of 100, 1,000 and 10,000 nodes:
// `npm run bench -- sim [--sizes 100,1000] [--only load,crash-one] [--minutes 20] [--gib 8]`
// Each experiment runs in its own process, limited to `--gib` of heap and `--minutes` of CPU time. `--only` also lifts
// an experiment's default size limit. Experiments that do not run keep their previous results.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import Table from 'cli-table3'
import { build } from 'esbuild'
import { EXPERIMENTS } from './sim/experiments.ts'
import { plot, type Run } from './sim/plot.ts'

interface Missing {
  readonly experiment: string
  readonly nodes: number
  readonly why: string
}

interface Results {
  readonly runs: readonly Run[]
  readonly missing: readonly Missing[]
}

const { values } = parseArgs({
  options: {
    sizes: { type: 'string', default: '100,1000,10000' },
    only: { type: 'string' },
    minutes: { type: 'string', default: '20' },
    gib: { type: 'string', default: '8' },
  },
})
const results = join(import.meta.dirname, 'results')
// Write the bundle inside node_modules, so that its external imports resolve.
const bundle = join(import.meta.dirname, `../node_modules/.bench-sim-${process.pid}.mjs`)
// Bundle instead of using tsx. tsx wraps functions to preserve their names, which doubles the simulator's run time.
await build({
  entryPoints: [join(import.meta.dirname, 'sim/run.ts')],
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node26',
  packages: 'external',
  outfile: bundle,
})
const file = join(results, 'sim.json')
mkdirSync(results, { recursive: true })
try {
  for (const nodes of values.sizes.split(',').map(Number))
    for (const name of values.only?.split(',') ?? Object.keys(EXPERIMENTS)) {
      const most = values.only === undefined ? (EXPERIMENTS[name]!.most ?? 1_000) : Number.POSITIVE_INFINITY
      if (nodes <= most) run(name, nodes)
      else if (!load().runs.some(each => each.experiment === name && each.nodes === nodes))
        save({ experiment: name, nodes, why: `not run above ${most} nodes unless asked for by name` })
    }
} finally {
  rmSync(bundle, { force: true })
}
print(load())

function run(name: string, nodes: number): void {
  const flags = [`--max-old-space-size=${1_024 * Number(values.gib)}`, '--max-semi-space-size=256']
  // Limit CPU time, because wall-clock time depends on the machine's other load.
  const limited = `ulimit -t ${Number(values.minutes) * 60}; exec "$@"`
  const child = spawnSync('sh', ['-c', limited, 'sh', process.execPath, ...flags, bundle, name, String(nodes)], {
    // Use huge pages to speed up random access to the 10,000 member tables.
    env: { ...process.env, GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1' },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const why = `ended with ${child.signal ?? child.status} within ${values.minutes} min of CPU`
  save(child.status === 0 ? (JSON.parse(child.stdout) as Run) : { experiment: name, nodes, why })
  process.stderr.write(`${name} ${nodes}: ${child.status === 0 ? 'done' : why}\n`)
}

function load(): Results {
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Results) : { runs: [], missing: [] }
}

/** Merges an outcome into the results file. Rereads the file first, since parallel runs may have changed it. */
function save(outcome: Run | Missing): void {
  const known = load()
  const all = [...known.runs, ...known.missing]
    .filter(({ experiment, nodes }) => experiment !== outcome.experiment || nodes !== outcome.nodes)
    .concat(outcome)
    .sort((a, b) => a.nodes - b.nodes || a.experiment.localeCompare(b.experiment))
  const content: Results = { runs: all.filter(each => 'figures' in each), missing: all.filter(each => 'why' in each) }
  writeFileSync(file, `${JSON.stringify(content, null, 2)}\n`)
  writeFileSync(join(results, 'sim.svg'), plot(content.runs))
}

function print({ runs: all, missing }: Results): void {
  const sizes = [...new Set(all.map(({ nodes }) => nodes))].sort((a, b) => a - b)
  const table = new Table({
    head: ['simulated nodes', 'unit', ...sizes.map(size => size.toLocaleString('en'))],
    style: { head: [], border: [] },
    colAligns: ['left', 'left', ...sizes.map(() => 'right' as const)],
  })
  for (const [name, { about }] of Object.entries(EXPERIMENTS)) {
    const of = (nodes: number): Run | undefined => all.find(each => each.experiment === name && each.nodes === nodes)
    const figures = all.find(each => each.experiment === name)?.figures ?? []
    if (figures.length > 0) table.push([{ content: about, colSpan: 2 + sizes.length }])
    for (const [index, { what, unit }] of figures.entries())
      table.push([`  ${what}`, unit, ...sizes.map(size => shown(of(size)?.figures[index]?.value))])
    if (figures.length > 0) {
      table.push(['  CPU that it took', 's', ...sizes.map(size => shown(of(size)?.cpuSeconds))])
      table.push(['  memory at most', 'MB', ...sizes.map(size => shown((of(size)?.peakBytes ?? Number.NaN) / 1e6))])
    }
  }
  const lines = missing.map(({ experiment, nodes, why }) => `${experiment} with ${nodes}: ${why}\n`)
  process.stdout.write(`${table.toString()}\n${lines.join('')}`)
}

function shown(value = Number.NaN): string {
  if (Number.isNaN(value)) return '-'
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 2 : value < 100 ? 1 : 0 })
}
