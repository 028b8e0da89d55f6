// Compares a snapshot with plain `restic backup` of the same files, of which 1 % has changed since the last.
// `--mib` is the size of the data, and `--rounds` the number of changes. It needs about seven times that much disk.
import { execFileSync } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { Snapshot } from '../protocol/index.ts'
import { dataOf, deployScript, snapshotsOf } from '../test/process/data/support.ts'
import { webFleet } from '../test/process/deploy/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Figure, median, report } from './report.ts'
import { residentMb } from './usage.ts'

const MIB = 1024 * 1024
const FILE_MIB = 16
const SMALL_FILES = 10_000
/** A file is read again in the pause until it has been still for two seconds. */
const SETTLE_MS = 2_500
const MAX_TIME_RATIO = 1.3
const MAX_SENT_RATIO = 1.2
const MAX_MEMORY_RATIO = 1.1

const { values } = parseArgs({
  options: { mib: { type: 'string', default: '2048' }, rounds: { type: 'string', default: '5' } },
})
const [mib, rounds] = [Number(values.mib), Number(values.rounds)]
const figures: Figure[] = []

function add(what: string, value: number, unit: string, most?: number): void {
  figures.push({ what, value, unit, ...(most !== undefined && { target: `at most ${most}`, held: value <= most }) })
}

function writeLarge(directory: string, totalMib: number): string[] {
  const files = Array.from({ length: Math.ceil(totalMib / FILE_MIB) }, (_, at) => join(directory, `large-${at}`))
  for (const file of files) writeFileSync(file, randomBytes(FILE_MIB * MIB))
  return files
}

function writeSmall(directory: string, count: number): void {
  for (let at = 0; at < count; at++) {
    if (at % 1000 === 0) mkdirSync(join(directory, `${at / 1000}`))
    writeFileSync(join(directory, `${Math.floor(at / 1000)}/${at}`), randomBytes(100))
  }
}

function change(files: readonly string[]): void {
  for (let done = 0; done < mib / 100; done++) {
    const file = openSync(files[randomInt(files.length)]!, 'r+')
    writeSync(file, randomBytes(MIB), 0, MIB, randomInt(FILE_MIB) * MIB)
    closeSync(file)
  }
}

const sizeOf = (directory: string): number =>
  Number.parseInt(execFileSync('du', ['-sb', directory], { encoding: 'utf8' }), 10)
const loopbackBytes = (): number => Number(readFileSync('/sys/class/net/lo/statistics/tx_bytes', 'utf8'))

function restic(box: Sandbox, ...args: string[]): number {
  const env = {
    ...process.env,
    RESTIC_PASSWORD: 'bench',
    RESTIC_REPOSITORY: join(box.dir, 'plain'),
    XDG_CACHE_HOME: box.dir,
  }
  const began = performance.now()
  execFileSync('restic', [...args, '--quiet'], { env })
  return (performance.now() - began) / 1000
}

/** The time runs from the host's acceptance of the order until the snapshot is on its disk. */
async function snapshot(host: Daemon): Promise<Pick<Snapshot, 'pauseMs'> & { readonly seconds: number }> {
  const { snapshot } = await host.json<{ snapshot: Snapshot }>('data', 'snapshot', 'app')
  const timeOf = (text: string): number =>
    Date.parse(
      JSON.parse(
        host
          .log()
          .split('\n')
          .findLast(line => line.includes(text))!,
      ).time,
    )
  return { ...snapshot, seconds: (timeOf('"event":"snapshot"') - timeOf('"event":"snapshot-begin"')) / 1000 }
}

async function withApp<T>(work: (box: Sandbox, hosts: readonly Daemon[], data: string) => Promise<T>): Promise<T> {
  const box = await sandbox()
  try {
    const hosts = await webFleet(box, 2)
    const { code, stderr } = await deployScript(box, hosts[0], 'app', '', { data: { snapshots: { every: '1d' } } })
    if (code !== 0) throw new Error(stderr)
    await eventually('the first snapshot', async () => (await snapshotsOf(hosts[0], 'app')).length > 0)
    return await work(box, hosts, dataOf(hosts[1]!, 'app'))
  } finally {
    await box.close()
  }
}

const peakOf = (hosts: readonly Daemon[]): number =>
  Math.max(...hosts.map(({ process }) => residentMb(process.pid!, 'VmHWM')))

const peakWith = (write: (data: string) => unknown): Promise<number> =>
  withApp(async (_box, hosts, data) => {
    write(data)
    await snapshot(hosts[1]!)
    return peakOf(hosts)
  })

const largePeak = await withApp(async (box, hosts, data) => {
  const files = writeLarge(data, mib)
  execFileSync('sync')
  await sleep(SETTLE_MS)
  restic(box, 'init')
  const [firstPlain, first] = [restic(box, 'backup', data), await snapshot(hosts[1]!)]
  add('first snapshot: fleetd', first.seconds, 's')
  add('first snapshot: restic', firstPlain, 's')
  add('first snapshot: fleetd / restic', first.seconds / firstPlain, 'x')
  const peak = peakOf(hosts)
  const samples: Record<'seconds' | 'pauseMs' | 'plain' | 'added' | 'sent', number>[] = []
  for (let round = 0; round < rounds; round++) {
    change(files)
    execFileSync('sync')
    await sleep(SETTLE_MS)
    const sizeBefore = sizeOf(join(box.dir, 'plain'))
    const plain = restic(box, 'backup', data)
    const [added, sentBefore] = [sizeOf(join(box.dir, 'plain')) - sizeBefore, loopbackBytes()]
    const { seconds, pauseMs } = await snapshot(hosts[1]!)
    samples.push({ seconds, pauseMs, plain, added, sent: loopbackBytes() - sentBefore })
  }
  const total = (key: 'added' | 'sent'): number => samples.reduce((sum, each) => sum + each[key], 0)
  add('snapshot: fleetd', median(samples.map(({ seconds }) => seconds)), 's')
  add('snapshot: restic', median(samples.map(({ plain }) => plain)), 's')
  add('snapshot: fleetd / restic', median(samples.map(({ seconds, plain }) => seconds / plain)), 'x', MAX_TIME_RATIO)
  add('snapshot: pause', median(samples.map(({ pauseMs }) => pauseMs)), 'ms')
  add('snapshot: sent to the holder', total('sent') / rounds / 1e6, 'MB')
  add('snapshot: added by restic', total('added') / rounds / 1e6, 'MB')
  add('snapshot: sent / added', total('sent') / total('added'), 'x', MAX_SENT_RATIO)
  return peak
})
const smallPeak = await peakWith(data => writeLarge(data, mib / 10))
const [fewPeak, manyPeak] = [
  await peakWith(data => writeSmall(data, SMALL_FILES)),
  await peakWith(data => writeSmall(data, 10 * SMALL_FILES)),
]
add("a daemon's peak memory", largePeak, 'MB')
add("a daemon's peak memory, ten times the data", largePeak / smallPeak, 'x', MAX_MEMORY_RATIO)
add("a daemon's peak memory, ten times the files", manyPeak / fewPeak, 'x', MAX_MEMORY_RATIO)
report('data', figures)
