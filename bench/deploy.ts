// Times `fleetctl deploy` of this project's node_modules to a second host, compared with `rsync` followed by `sync`.
// Also times updates of a small app, with a short and a long health check interval.
// `--rows small,first,changed,large` selects the measurements, each a row of the report. `large` takes minutes. Results
// are saved only if all rows are selected.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { sandbox } from '../test/support/daemons.ts'
import { freePort } from '../test/support/ports.ts'
import { type Pair, startPair, type Timing } from './deploy/fleet.ts'
import { writeSmallApp } from './deploy/small-app.ts'
import { changeOneFile, rsync, run, writeTree } from './deploy/tree.ts'
import { type Figure, median, report } from './report.ts'
import { mean } from './usage.ts'

const ROWS = ['small', 'first', 'changed', 'large']
const LARGE_COPIES = 10
const TREE_RUN = { command: 'exec sleep 100000', checks: [{ exec: 'test -d copy0' }] }
const SMALL_ROUNDS = 3
const MAX_INTERVAL_COST_S = 1
const MAX_FIRST_RATIO = 2.5
const MAX_CHANGED_RATIO = 3
const PERMIT_AND_CHECKS_S = 1.5
const MAX_GROWTH = 12
const MAX_RESIDENT_MB = 200

const { values } = parseArgs({ options: { rows: { type: 'string', default: ROWS.join(',') } } })
const rows = values.rows.split(',').map(row => row.trim())
if (rows.some(row => !ROWS.includes(row))) fail(`--rows takes a list of ${ROWS.join(', ')}`)
if (spawnSync('rsync', ['--version']).status !== 0) fail('bench:deploy needs rsync (apt-get install rsync)')

const figures: Figure[] = []
if (rows.some(row => row !== 'small')) await treeDeploys()
if (rows.includes('small')) await smallDeploys('small app')
if (ROWS.every(row => rows.includes(row))) report('deploy', figures)
else for (const { what, value, unit, held } of figures) console.log(what, value.toFixed(2), unit, held ?? '')

async function treeDeploys(): Promise<void> {
  // Always run the first deploy. The `changed` row updates that release, and `large` uses its duration as a baseline.
  const firstSeconds = await withTree(1, async (pair, dir) => {
    const seconds = await firstDeploy('first deploy', pair, dir, MAX_FIRST_RATIO)
    if (rows.includes('changed')) await changedDeploy('one file changed', pair, dir)
    return seconds
  })
  if (!rows.includes('large')) return
  const column = 'ten times the files'
  const seconds = await withTree(LARGE_COPIES, (pair, dir) => firstDeploy(column, pair, dir))
  add(column, 'fleetd / its first deploy', seconds / firstSeconds, 'x', MAX_GROWTH)
}

async function smallDeploys(column: string): Promise<void> {
  const box = await sandbox()
  try {
    const [pair, port] = [await startPair(box, { isWatched: false }), await freePort()]
    const deploy = (checkInterval: string): Promise<Timing> => {
      pair.configure(writeSmallApp(join(box.dir, 'tree'), port, checkInterval))
      return pair.deploy()
    }
    // The initial install is not measured. Unlike an update, it needs no permit and stops no program.
    await deploy('100ms')
    const often: Timing[] = []
    const seldom: Timing[] = []
    for (let round = 0; round < SMALL_ROUNDS; round++) {
      often.push(await deploy('100ms'))
      seldom.push(await deploy('10s'))
    }
    const secondsOf = (timings: readonly Timing[]): number => median(timings.map(({ seconds }) => seconds))
    add(column, 'check interval 100ms', secondsOf(often), 's')
    add(column, 'check interval 10s', secondsOf(seldom), 's')
    add(column, '10s minus 100ms', secondsOf(seldom) - secondsOf(often), 's', MAX_INTERVAL_COST_S)
    const cpuSeconds = [...often, ...seldom].map(timing => timing.cpuSeconds['second daemon'])
    add(column, 'second daemon, processor time', mean(cpuSeconds), 's')
  } finally {
    await box.close()
  }
}

async function withTree<T>(copies: number, work: (pair: Pair, dir: string) => Promise<T>): Promise<T> {
  const box = await sandbox()
  try {
    const { files, bytes } = await writeTree(join(box.dir, 'tree'), copies)
    console.log(`${files} files, ${Math.round(bytes / 1e6)} MB`)
    const pair = await startPair(box, { isWatched: true })
    pair.configure(TREE_RUN)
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
  addTimes(column, await pair.deploy(), build, peer, MAX_CHANGED_RATIO + PERMIT_AND_CHECKS_S / peer)
  addDaemons(column, pair)
}

function addTimes(column: string, timing: Timing, build: number, peer: number, maxRatio?: number): void {
  const { seconds, phases, cpuSeconds } = timing
  add(column, 'rsync and sync', peer, 's')
  add(column, 'fleetd', seconds, 's')
  add(column, 'fleetd / rsync', seconds / peer, 'x', maxRatio)
  for (const [phase, value] of Object.entries(phases)) add(column, phase, value, 's')
  for (const [who, value] of Object.entries(cpuSeconds)) add(column, `${who}, processor time`, value, 's')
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
