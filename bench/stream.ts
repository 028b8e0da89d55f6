// Measures how fast one daemon fetches, verifies and stores an image from another over loopback. The baselines, also
// between two processes, are raw TCP with AES-GCM, node:https and the released build. The limit is the faster of the
// first two when their receiver also hashes with SHA-256. `npm run bench -- stream [--mib 1024 --rounds 5]`
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createWriteStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pipeline } from 'node:stream/promises'
import { parseArgs } from 'node:util'
import { build as bundle } from 'esbuild'
import { type Daemon, sandbox } from '../test/support/daemons.ts'
import { type Build, buildImage, CURRENT, RELEASED } from './builds.ts'
import { fetcherOf } from './fetching.ts'
import { type Figure, median, report } from './report.ts'
import { cpuSeconds } from './usage.ts'

const { values } = parseArgs({
  options: { mib: { type: 'string', default: '1024' }, rounds: { type: 'string', default: '5' } },
})
const SIZE = Number(values.mib) * 2 ** 20
/** The minimum ratio of fleetd's throughput to the limit. */
const TARGET = 0.8

interface Transfer {
  readonly megabytesPerSecond: number
  /** The combined CPU time of sender and receiver, per GiB. */
  readonly cpuSeconds: number
}

type Contender = 'gcm' | 'https' | 'limit' | 'ours' | 'released'

const box = await sandbox()
try {
  const file = join(box.dir, 'disk.img')
  await pipeline(
    function* () {
      for (let at = 0; at < SIZE; at += 2 ** 20) yield randomBytes(2 ** 20)
    },
    // `flush` writes the file out now, so that writeback does not compete with the receiver for the disk.
    createWriteStream(file, { flush: true }),
  )
  // Measure the baselines again in every round, because a shared machine's speed can change by 50% within minutes.
  const rounds: (Record<Contender, Transfer> & { share: number })[] = []
  while (rounds.length < Number(values.rounds)) {
    const [https, gcm] = [await beside('https'), await beside('gcm')]
    const hashing = [await beside('https', 'hash'), await beside('gcm', 'hash')]
    const limit = hashing.toSorted((a, b) => b.megabytesPerSecond - a.megabytesPerSecond)[0]!
    const [ours, released] = [await fetched(CURRENT, file), await fetched(RELEASED, file)]
    const share = ours.megabytesPerSecond / limit.megabytesPerSecond
    rounds.push({ gcm, https, limit, ours, released, share })
    const [of, to] = [ours, limit].map(({ megabytesPerSecond }) => megabytesPerSecond.toFixed(0))
    process.stdout.write(`round ${rounds.length}: ${of} of ${to} MB/s, ${share.toFixed(2)}\n`)
  }
  const figuresOf = (what: string, whose: Contender): Figure[] => [
    { what, value: median(rounds.map(round => round[whose].megabytesPerSecond)), unit: 'MB/s' },
    {
      what: `${what}: CPU time, both ends`,
      value: median(rounds.map(round => round[whose].cpuSeconds)),
      unit: 's a GiB',
    },
  ]
  const share = median(rounds.map(round => round.share))
  const gain = median(rounds.map(({ ours, released }) => ours.megabytesPerSecond / released.megabytesPerSecond))
  report('stream', [
    ...figuresOf('raw TCP with AES-GCM', 'gcm'),
    ...figuresOf('node:https', 'https'),
    ...figuresOf('the limit: encrypted and hashed', 'limit'),
    { what: 'the disk alone, through the cache', value: await written(), unit: 'MB/s' },
    ...figuresOf(RELEASED.name, 'released'),
    ...figuresOf('fleetd, verified and stored', 'ours'),
    { what: 'fleetd / the limit', value: share, unit: 'x', target: `at least ${TARGET}`, held: share >= TARGET },
    { what: `fleetd / ${RELEASED.name}`, value: gain, unit: 'x', target: 'at least 1', held: gain >= 1 },
  ])
} finally {
  await box.close()
}

/** Measures a baseline transfer between two processes that run bench/stream/limit.ts. */
async function beside(kind: 'gcm' | 'https', ...work: ['hash'] | []): Promise<Transfer> {
  const program = join(box.dir, 'limit.mjs')
  await bundle({
    entryPoints: [join(import.meta.dirname, 'stream/limit.ts')],
    outfile: program,
    platform: 'node',
    format: 'esm',
  })
  const start = (...args: (string | number)[]) => {
    const child = spawn(process.execPath, [program, ...args.map(String)], { stdio: ['ignore', 'pipe', 'inherit'] })
    return createInterface({ input: child.stdout })
  }
  const sender = start('send', kind, 0, SIZE)
  const [listening] = await once(sender, 'line')
  const sent = once(sender, 'line')
  const [received] = await once(start('receive', kind, JSON.parse(listening).port, SIZE, ...work), 'line')
  const ends = [JSON.parse((await sent)[0]), JSON.parse(received)] as {
    user: number
    system: number
    seconds: number
  }[]
  return {
    megabytesPerSecond: SIZE / 1e6 / ends[1]!.seconds,
    cpuSeconds: perGiB(ends.reduce((sum, { user, system }) => sum + user + system, 0) / 1e6),
  }
}

/** Measures an image fetch between two newly started daemons. */
async function fetched(build: Build, file: string): Promise<Transfer> {
  const pair = await sandbox()
  try {
    const options = { program: build.fleetd, flags: ['--log-level', 'info'] }
    const [sender, receiver] = (await pair.fleet(2, () => options)) as [Daemon, Daemon]
    const fetch = await fetcherOf(receiver)
    const digest = await buildImage(build, pair, sender, file)
    const used = (): number => cpuSeconds(sender.process.pid!, receiver.process.pid!)
    const before = used()
    const start = performance.now()
    await fetch(digest)
    return {
      megabytesPerSecond: SIZE / 1e3 / (performance.now() - start),
      cpuSeconds: perGiB(used() - before),
    }
  } finally {
    await pair.close()
  }
}

/** Measures the MB/s of writing SIZE bytes with one final sync. The network baselines exclude this disk cost. */
async function written(): Promise<number> {
  const piece = randomBytes(2 ** 20)
  const file = await open(join(box.dir, 'plain'), 'w')
  try {
    const start = performance.now()
    for (let at = 0; at < SIZE; at += piece.byteLength) await file.writeFile(piece)
    await file.datasync()
    return SIZE / 1e3 / (performance.now() - start)
  } finally {
    await file.close()
  }
}

function perGiB(seconds: number): number {
  return (seconds * 2 ** 30) / SIZE
}
