// `fleetctl deploy` of this project's node_modules until it runs on a second host, beside rsync and sync.
// `--rows first,changed,large` chooses the rows. Only a run of all rows is recorded.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { sandbox } from '../test/support/daemons.ts'
import { type Pair, startPair, type Timing } from './deploy/fleet.ts'
import { changeOneFile, rsync, run, writeTree } from './deploy/tree.ts'
import { type Figure, report } from './report.ts'

const ROWS = ['first', 'changed', 'large']
const LARGE_COPIES = 10
const MAX_RATIO = 3
const PERMIT_AND_CHECKS_S = 1.5
const MAX_GROWTH = 12
const MAX_RESIDENT_MB = 200

const { values } = parseArgs({ options: { rows: { type: 'string', default: ROWS.join(',') } } })
const rows = values.rows.split(',').map(row => row.trim())
if (rows.some(row => !ROWS.includes(row))) fail(`--rows takes a list of ${ROWS.join(', ')}`)
if (spawnSync('rsync', ['--version']).status !== 0) fail('bench:deploy needs rsync (apt-get install rsync)')

const figures: Figure[] = []
// The other rows need the first: one replaces it, and one is compared with it.
const firstSeconds = await withTree(1, async (pair, dir) => {
  const seconds = await firstDeploy('first deploy', pair, dir, MAX_RATIO)
  if (rows.includes('changed')) await changedDeploy('one file changed', pair, dir)
  return seconds
})
if (rows.includes('large')) {
  const column = 'ten times the files'
  const seconds = await withTree(LARGE_COPIES, (pair, dir) => firstDeploy(column, pair, dir))
  add(column, 'fleetd / its first deploy', seconds / firstSeconds, 'x', MAX_GROWTH)
}
if (ROWS.every(row => rows.includes(row))) report('deploy', figures)
else for (const { what, value, unit, held } of figures) console.log(what, value.toFixed(2), unit, held ?? '')

async function withTree<T>(copies: number, work: (pair: Pair, dir: string) => Promise<T>): Promise<T> {
  const box = await sandbox()
  try {
    const { files, bytes } = await writeTree(join(box.dir, 'tree'), copies)
    console.log(`${files} files, ${Math.round(bytes / 1e6)} MB`)
    const pair = await startPair(box)
    return await work(pair, box.dir).finally(pair.stop)
  } finally {
    await box.close()
  }
}

async function firstDeploy(column: string, pair: Pair, dir: string, maxRatio?: number): Promise<number> {
  const peer = await rsync(join(dir, 'tree'), join(dir, 'rsync1'))
  const build = await pair.build()
  const timing = await pair.deploy()
  addTimes(column, timing, build, peer, maxRatio)
  addDaemons(column, pair)
  return timing.seconds
}

async function changedDeploy(column: string, pair: Pair, dir: string): Promise<void> {
  await changeOneFile(join(dir, 'tree'))
  const peer = await rsync(join(dir, 'tree'), join(dir, 'rsync2'), join(dir, 'rsync1'))
  const build = await pair.build()
  await run('sync')
  addTimes(column, await pair.deploy(), build, peer, MAX_RATIO + PERMIT_AND_CHECKS_S / peer)
  addDaemons(column, pair)
}

function addTimes(column: string, { seconds, phases }: Timing, build: number, peer: number, maxRatio?: number): void {
  add(column, 'rsync and sync', peer, 's')
  add(column, 'fleetd', seconds, 's')
  add(column, 'fleetd / rsync', seconds / peer, 'x', maxRatio)
  for (const [phase, value] of Object.entries(phases)) add(column, phase, value, 's')
  add(column, 'build alone (--dry-run)', build, 's')
}

function addDaemons(column: string, pair: Pair): void {
  for (const [daemon, mb] of Object.entries(pair.peakMb())) add(column, `${daemon}, peak`, mb, 'MB', MAX_RESIDENT_MB)
  add(column, 'suspicions', pair.suspicions(), '', 0)
  add(column, 'slowest answer of a daemon', pair.slowestAnswerMs(), 'ms')
}

function add(column: string, row: string, value: number, unit: string, max?: number): void {
  const aim = max === undefined ? {} : { target: `at most ${Number(max.toFixed(2))}`, held: value <= max }
  figures.push({ what: `${column}: ${row}`, value, unit, ...aim })
}

function fail(message: string): never {
  console.error(message)
  process.exit(2)
}
