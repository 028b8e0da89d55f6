// Pushes a container image with one large layer to one of three nodes with skopeo, kills that node, and pulls from
// another. The baseline is Debian's docker-registry, a single process without replication.

import { execFile, spawnSync } from 'node:child_process'
import { createHash, randomFillSync } from 'node:crypto'
import { once } from 'node:events'
import { createWriteStream, readFileSync } from 'node:fs'
import { mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startRegistry } from '../test/support/containers.ts'
import { type Daemon, sandbox } from '../test/support/daemons.ts'
import { freePort } from '../test/support/ports.ts'
import { eventually } from '../test/support/wait.ts'
import { type Figure, median, report } from './report.ts'

const { values } = parseArgs({
  options: { mib: { type: 'string', default: '512' }, rounds: { type: 'string', default: '3' } },
})
const MIB = Number(values.mib)
const TARGET_MB = 160
const TARGET_RATIO = 1.5
const PROBE_INTERVAL_MS = 20

for (const program of ['skopeo', 'docker-registry'])
  if (spawnSync(program, ['--version']).status !== 0) {
    process.stdout.write(`bench:oci needs ${program} (apt-get install ${program})\n`)
    process.exit(1)
  }
const box = await sandbox()
const peer = await startRegistry(box.dir)
try {
  const registries = await Promise.all([0, 1, 2].map(async () => `127.0.0.1:${await freePort()}`))
  const daemons = await box.fleet(3, index => ({ flags: ['--oci', registries[index]!, '--log-level', 'info'] }))
  const rounds: { ours: Push; theirs: Push; copySeconds: number }[] = []
  for (let round = 1; round <= Number(values.rounds); round++) {
    await writeLayout(join(box.dir, 'layout'))
    const ours = await probedPush(registries[0]!)
    const copySeconds = await timed(() => copied(daemons.slice(1), round))
    const theirs = await probedPush(peer.address)
    rounds.push({ ours, theirs, copySeconds })
    process.stdout.write(`round ${round}: ${ours.seconds.toFixed(2)} s beside ${theirs.seconds.toFixed(2)} s\n`)
  }
  const originMb = peakMb(daemons[0]!.process.pid!)
  daemons[0]!.kill('SIGKILL')
  await daemons[0]!.exited()
  const pulls = [await timed(() => pull(registries[1]!, 'ours')), await timed(() => pull(peer.address, 'theirs'))]
  const peak = Math.max(originMb, ...daemons.slice(1).map(daemon => peakMb(daemon.process.pid!)))
  const ratio = median(rounds.map(({ ours, theirs }) => ours.seconds / theirs.seconds))
  const sides = (side: 'ours' | 'theirs'): Push[] => rounds.map(round => round[side])
  const pushFigures = (name: string, pushes: readonly Push[]): Figure[] => [
    { what: `${name}: push of ${MIB} MiB`, value: median(pushes.map(({ seconds }) => seconds)), unit: 's' },
    { what: `${name}: slowest answer meanwhile`, value: Math.max(...pushes.map(({ waitMs }) => waitMs)), unit: 'ms' },
  ]
  report('oci', [
    ...pushFigures('fleetd', sides('ours')),
    ...pushFigures('docker-registry', sides('theirs')),
    { what: 'fleetd: ratio of push times', value: ratio, unit: '', ...atMost(TARGET_RATIO, ratio) },
    { what: 'fleetd: two more copies', value: median(rounds.map(({ copySeconds }) => copySeconds)), unit: 's' },
    { what: 'fleetd: pull', value: pulls[0]!, unit: 's' },
    { what: 'docker-registry: pull', value: pulls[1]!, unit: 's' },
    { what: 'fleetd: peak memory', value: peak, unit: 'MB', ...atMost(TARGET_MB, peak) },
    { what: 'docker-registry: peak memory', value: peakMb(peer.pid), unit: 'MB' },
  ])
} finally {
  peer.stop()
  await box.close()
}

function atMost(limit: number, value: number): Pick<Figure, 'target' | 'held'> {
  return { target: `at most ${limit}`, held: value <= limit }
}

interface Push {
  readonly seconds: number
  /**
   * The slowest response to `GET /v2/` during the push. fleetd's probes share an event loop with its registry, so they
   * may suffer the same delay.
   */
  readonly waitMs: number
}

async function probedPush(address: string): Promise<Push> {
  // Flush earlier writes, so that they do not slow down this measurement.
  spawnSync('sync', ['--file-system', box.dir])
  const probe = async (): Promise<unknown> => (await fetch(`http://${address}/v2/`)).text()
  await probe()
  let isPushing = true
  const pushing = timed(() => push(address)).finally(() => {
    isPushing = false
  })
  const probing = async (): Promise<number> => {
    let waitMs = 0
    for (; isPushing; await sleep(PROBE_INTERVAL_MS)) waitMs = Math.max(waitMs, 1000 * (await timed(probe)))
    return waitMs
  }
  const [seconds, waitMs] = await Promise.all([pushing, probing()])
  return { seconds, waitMs }
}

function push(address: string): Promise<void> {
  return skopeo('copy', '--preserve-digests', '--dest-tls-verify=false', 'oci:layout:v1', `docker://${address}/big:v1`)
}
function pull(address: string, into: string): Promise<void> {
  return skopeo('copy', '--preserve-digests', '--src-tls-verify=false', `docker://${address}/big:v1`, `oci:${into}:v1`)
}

function skopeo(...args: string[]): Promise<void> {
  return new Promise((done, fail) => {
    execFile('skopeo', args, { cwd: box.dir }, (error, _stdout, stderr) =>
      error === null ? done() : fail(new Error(`skopeo ${args.join(' ')}: ${stderr}`)),
    )
  })
}

function copied(daemons: readonly Daemon[], count: number): Promise<unknown> {
  return Promise.all(
    daemons.map(daemon =>
      eventually(
        `${daemon.name} to have a copy`,
        async () => {
          const { images } = await daemon.json<{ images: { held: number; chunks: number }[] }>('image', 'list')
          return images.filter(({ held, chunks }) => held === chunks).length === count
        },
        { seconds: 300, everyMs: 500 },
      ),
    ),
  )
}

/** Runs `work` and returns its duration in seconds. */
async function timed(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now()
  await work()
  return (performance.now() - began) / 1000
}

function peakMb(pid: number): number {
  return (Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) * 1024) / 1e6
}

/** Writes an OCI image layout with one layer of random bytes. The layer is never unpacked, so it need not be a tar. */
async function writeLayout(directory: string): Promise<void> {
  const blobs = join(directory, 'blobs/sha256')
  await rm(directory, { recursive: true, force: true })
  await mkdir(blobs, { recursive: true })
  const put = async (mediaType: string, value: unknown) => {
    const bytes = Buffer.from(JSON.stringify(value))
    const digest = createHash('sha256').update(bytes).digest('hex')
    await writeFile(join(blobs, digest), bytes)
    return { mediaType, digest: `sha256:${digest}`, size: bytes.byteLength }
  }
  const hash = createHash('sha256')
  const layer = createWriteStream(join(blobs, 'layer'))
  for (let at = 0; at < MIB; at++) {
    const piece = randomFillSync(Buffer.allocUnsafe(2 ** 20))
    hash.update(piece)
    if (!layer.write(piece)) await once(layer, 'drain')
  }
  await finished(layer.end())
  const digest = hash.digest('hex')
  await rename(join(blobs, 'layer'), join(blobs, digest))
  const config = await put('application/vnd.oci.image.config.v1+json', {
    architecture: 'amd64',
    os: 'linux',
    rootfs: { type: 'layers', diff_ids: [`sha256:${digest}`] },
  })
  const mediaType = 'application/vnd.oci.image.manifest.v1+json'
  const manifest = await put(mediaType, {
    schemaVersion: 2,
    mediaType,
    config,
    layers: [{ mediaType: 'application/vnd.oci.image.layer.v1.tar', digest: `sha256:${digest}`, size: MIB * 2 ** 20 }],
  })
  const annotations = { 'org.opencontainers.image.ref.name': 'v1' }
  await writeFile(
    join(directory, 'index.json'),
    JSON.stringify({ schemaVersion: 2, manifests: [{ ...manifest, annotations }] }),
  )
  await writeFile(join(directory, 'oci-layout'), JSON.stringify({ imageLayoutVersion: '1.0.0' }))
}
