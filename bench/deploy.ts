// Times `fleetctl deploy` of this project's node_modules to a second host, compared with `rsync` followed by `sync`.
// Also times `image build` with `rollout start`, a drift scan, and updates of a small app with a short and a long health
// check interval. `--rows small,first,changed,large,image,drift` selects the measurements. `large` takes minutes. Results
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

const ROWS = ['small', 'first', 'changed', 'large', 'image', 'drift']
const LARGE_COPIES = 10
const TREE_RUN = { command: 'exec sleep 100000', checks: [{ exec: 'test -d copy0' }] }
const SMALL_ROUNDS = 3
const MAX_INTERVAL_COST_S = 1
const MAX_FIRST_RATIO = 2.5
const MAX_CHANGED_RATIO = 1
const MAX_CHANGED_PERCENT = 10
const MAX_RESIDENT_MB = 200

interface Tree {
  readonly pair: Pair
  readonly dir: string
  readonly bytes: number
}

const { values } = parseArgs({ options: { rows: { type: 'string', default: ROWS.join(',') } } })
const rows = values.rows.split(',').map(row => row.trim())
if (rows.some(row => !ROWS.includes(row))) fail(`--rows takes a list of ${ROWS.join(', ')}`)
if (spawnSync('rsync', ['--version']).status !== 0) fail('bench:deploy needs rsync (apt-get install rsync)')

const figures: Figure[] = []
if (['first', 'changed', 'large'].some(row => rows.includes(row))) await treeDeploys()
if (rows.includes('image')) await withTree(1, true, tree => imageRollout('image build and rollout start', tree))
if (rows.includes('drift')) await withTree(1, false, tree => driftScan('drift scan', tree))
if (rows.includes('small')) await smallDeploys('small app')
if (ROWS.every(row => rows.includes(row))) report('deploy', figures)
else for (const { what, value, unit, held } of figures) console.log(what, value.toFixed(2), unit, held ?? '')

async function treeDeploys(): Promise<void> {
  // Always run the first deploy. Other rows update that release, and `large` uses its duration as a baseline.
  const usual = await withTree(1, false, async tree => {
    const first = await firstDeploy('first deploy', tree, MAX_FIRST_RATIO)
    if (!rows.includes('changed') && !rows.includes('large')) return { first, changed: Number.NaN }
    // The second deploy fills an empty slot. From the third on, there is a slot to patch.
    const changed = await changedDeploy('one file changed', tree, 2)
    await changedDeploy('changed again', tree, 3)
    return { first, changed }
  })
  if (!rows.includes('large')) return
  await withTree(LARGE_COPIES, false, async tree => {
    const [first, changed] = ['ten times the files', 'ten times the files, one changed']
    add(first, 'fleetd / its first deploy', (await firstDeploy(first, tree)) / usual.first, 'x', LARGE_COPIES)
    add(
      changed,
      'fleetd / the smaller tree',
      (await changedDeploy(changed, tree, 2)) / usual.changed,
      'x',
      LARGE_COPIES,
    )
  })
}

async function imageRollout(column: string, { pair, dir }: Tree): Promise<void> {
  const peer = await rsync(join(dir, 'tree'), join(dir, 'rsync1'))
  const { build, rollout } = await pair.buildAndRollOut()
  add(column, 'rsync and sync', peer, 's')
  add(column, 'image build', build, 's')
  add(column, 'rollout start', rollout, 's')
  add(column, 'fleetd / rsync', (build + rollout) / peer, 'x', MAX_FIRST_RATIO)
}

async function driftScan(column: string, { pair, bytes }: Tree): Promise<void> {
  pair.configure({ ...TREE_RUN, checks: [], drift: { every: '2s' } })
  await pair.deploy()
  const { cpuSeconds, hostBytes } = await pair.nextScan()
  add(column, 'processor time', cpuSeconds, 's')
  add(column, 'read and written, of the tree', (100 * hostBytes) / bytes, '%')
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

async function withTree<T>(copies: number, hasLayer: boolean, work: (tree: Tree) => Promise<T>): Promise<T> {
  const box = await sandbox()
  try {
    const { files, bytes } = await writeTree(join(box.dir, 'tree'), copies)
    console.log(`${files} files, ${Math.round(bytes / 1e6)} MB`)
    const pair = await startPair(box, { isWatched: true, hasLayer })
    pair.configure(TREE_RUN)
    return await work({ pair, dir: box.dir, bytes }).finally(pair.stop)
  } finally {
    await box.close()
  }
}

async function firstDeploy(column: string, { pair, dir }: Tree, maxRatio?: number): Promise<number> {
  const peer = await rsync(join(dir, 'tree'), join(dir, 'rsync1'))
  const build = await pair.build()
  const timing = await pair.deploy()
  addTimes(column, timing, build, peer, maxRatio)
  addDaemons(column, pair)
  return timing.seconds
}

async function changedDeploy(column: string, { pair, dir, bytes }: Tree, round: number): Promise<number> {
  await changeOneFile(join(dir, 'tree'))
  const peer = await rsync(join(dir, 'tree'), join(dir, `rsync${round}`), join(dir, `rsync${round - 1}`))
  const build = await pair.build()
  await run('sync')
  const timing = await pair.deploy()
  addTimes(column, timing, build, peer, MAX_CHANGED_RATIO)
  add(column, 'read and written, of the tree', (100 * timing.hostBytes) / bytes, '%', MAX_CHANGED_PERCENT)
  addDaemons(column, pair)
  return timing.seconds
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
