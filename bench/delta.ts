// Measures the bytes transferred to update an image on a host that has the previous version.
// The argument `real` or `synthetic` selects one set of image pairs. `system` instead builds two Debian systems and
// measures the update, and `system BEFORE AFTER` takes two images that examples/machine/build has made.
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { unmet } from '../test/support/needs.ts'
import { NAMESPACES } from '../test/support/netns.ts'
import { type Contender, casync, fleetd, rsync, zstdBytes, zsync } from './delta/contenders.ts'
import { type Pair, pairs } from './delta/pairs.ts'
import { realPairs } from './delta/real-pairs.ts'
import { systemPair } from './delta/system-pair.ts'
import { type Figure, report } from './report.ts'
import { createHosts, passedBytes } from './swarm/hosts.ts'

const missing = unmet(...NAMESPACES)
if (missing !== undefined) {
  process.stdout.write(`bench:delta needs ${missing}\n`)
  process.exit(1)
}
/** The maximum ratio of transferred bytes to image size, when the receiver has no related image. */
const UNRELATED = 1.02
/** An update of a real package may transfer at most `times` * (size of zstd's patch) + `plusBytes`. */
const NEAR_ZSTD = { times: 2, plusBytes: 20_000 }
const MAX_SYSTEM_UPDATE_BYTES = 2_000_000

const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
const hosts = createHosts(1)
const ours = await fleetd(hosts)
try {
  for (const { missing } of [casync(hosts), zsync(hosts), rsync(hosts)])
    if (missing !== undefined) process.stdout.write(`not compared: ${missing}\n`)
  const [only, before, after] = process.argv.slice(2)
  if (only === 'system') {
    const given = before !== undefined && after !== undefined
    const pair: Pair = given ? { name: 'the given images', kind: 'tree', before, after } : systemPair(dir)
    report('delta-system', await compareSystem(pair, dir))
  } else {
    if (only !== 'synthetic') report('delta-real', await compareAll(realPairs(dir), compareReal))
    if (only !== 'real')
      report('delta', await compareAll(pairs(dir, resolve(import.meta.dirname, '../node_modules')), compareSynthetic))
  }
} finally {
  await ours.close()
  hosts.close()
  rmSync(dir, { recursive: true, force: true })
}

async function compareAll(all: Iterable<Pair>, compare: typeof compareReal): Promise<Figure[]> {
  const figures: Figure[] = []
  for (const pair of all) {
    const folder = mkdtempSync(join(dir, 'pair-'))
    figures.push(...(await compare(pair, folder)))
    for (const path of [folder, pair.before, pair.after]) rmSync(path, { recursive: true })
  }
  return figures
}

async function compareReal(pair: Pair, folder: string): Promise<Figure[]> {
  const zstd = zstdBytes(pair, folder)
  const byRsync = await measure(rsync(hosts), pair, folder)
  const most = Math.min(NEAR_ZSTD.times * zstd + NEAR_ZSTD.plusBytes, byRsync ?? Number.POSITIVE_INFINITY)
  return [
    ...figure(pair, 'tree', await measure(ours.fetch, pair, folder), most),
    ...figure(pair, 'container', await measure(ours.container, pair, folder), most),
    ...figure(pair, 'bundle', await ours.bundleBytes(pair, folder), most),
    ...figure(pair, 'zstd', zstd),
    ...figure(pair, 'rsync', byRsync),
    ...figure(pair, 'casync', await measure(casync(hosts), pair, folder)),
  ]
}

async function compareSystem(pair: Pair, folder: string): Promise<Figure[]> {
  const bytes = await measure(ours.fetch, pair, folder)
  const { lacking, transfer } = await ours.lastDiff()
  const size = readdirSync(pair.after).reduce((sum, file) => sum + statSync(join(pair.after, file)).size, 0)
  return [
    ...figure(pair, 'fleetd', bytes, MAX_SYSTEM_UPDATE_BYTES),
    ...figure(pair, 'zstd', zstdBytes(pair, folder)),
    ...figure(pair, 'casync', await measure(casync(hosts), pair, folder)),
    ...figure(pair, 'estimate of image diff', transfer?.fastLink.maxBytes),
    ...figure(pair, 'new chunks', lacking.bytes),
    { what: `${pair.name}: whole image`, value: size / 1e6, unit: 'MB' },
  ]
}

async function compareSynthetic(pair: Pair, folder: string): Promise<Figure[]> {
  const byCasync = await measure(casync(hosts), pair, folder)
  const bytes = (await measure(ours.fetch, pair, folder))!
  const figures = [
    ...figure(pair, 'fleetd', bytes, byCasync),
    ...figure(pair, 'casync', byCasync),
    ...figure(pair, 'zsync', await measure(zsync(hosts), pair, folder)),
  ]
  if (pair.unrelated !== true) return figures
  const times = bytes / statSync(pair.after).size
  const goal = { target: `at most ${UNRELATED}`, held: times <= UNRELATED }
  return [...figures, { what: `${pair.name}: fleetd, of its size`, value: times, unit: 'x', ...goal }]
}

/** Returns the report row for a measurement, or an empty list if the measurement was skipped. */
function figure({ name }: Pair, column: string, bytes: number | undefined, most?: number): Figure[] {
  if (bytes === undefined) return []
  const goal = most === undefined ? {} : { target: `at most ${kilobytes(most)}`, held: bytes <= most }
  return [{ what: `${name}: ${column}`, value: bytes / 1000, unit: 'kB', ...goal }]
}

/**
 * Counts the bytes that an update transfers in both directions, including packet headers and the daemons' probes and
 * gossip. Returns undefined if the contender is not installed.
 */
async function measure(contender: Contender, pair: Pair, folder: string): Promise<number | undefined> {
  if (contender.missing !== undefined) return undefined
  process.stdout.write(`${pair.name}: ${contender.name} ...\n`)
  try {
    const bring = await contender.prepare(pair, folder)
    const before = passedBytes(hosts.receivers[0]!)
    await bring()
    return passedBytes(hosts.receivers[0]!) - before
  } finally {
    await contender.close()
  }
}

function kilobytes(bytes: number): string {
  return `${(bytes / 1000).toFixed(1)} kB`
}
