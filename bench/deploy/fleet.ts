import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { stringify } from 'yaml'
import { type ApiClient, createClient } from '../../cli/connection/client.ts'
import { type Daemon, FLEETCTL, type Sandbox } from '../../test/support/daemons.ts'
import { run } from './tree.ts'

const POLL_MS = 250
const GROUP = 'web'
const DEPLOY_FILE = { name: 'app', group: GROUP, source: 'tree', rollout: { minHealthy: '0s', deadline: '10m' } }
const LAYERS = { files: { driver: 'process', command: 'exec sleep 100000' } }
const TICKS_PER_SECOND = 100

export interface Timing {
  readonly seconds: number
  /** The duration of each phase of the deploy. The durations add up to `seconds`. */
  readonly phases: Readonly<Record<string, number>>
  /** The CPU time of each process, including its exited children. */
  readonly cpuSeconds: Readonly<Record<'fleetctl' | 'first daemon' | 'second daemon', number>>
  /** The bytes that the second daemon read and wrote, in files and sockets, whether or not they were cached. */
  readonly hostBytes: number
}

export interface Pair {
  /** Writes the deploy file, with this `run` section. */
  configure(run: object): void
  /** Deploys the sandbox's `tree` directory, and resolves when the second host runs the release. */
  deploy(): Promise<Timing>
  /**
   * Returns the duration of `deploy --dry-run` in seconds. The dry run builds the image with a separate cache and skips
   * the upload.
   */
  build(): Promise<number>
  /** Installs `tree` by `image build` and `rollout start`, in a layer of its own. Returns the seconds of each. */
  buildAndRollOut(): Promise<{ readonly build: number; readonly rollout: number }>
  /** Measures the next scheduled drift scan of the app, which must be the only work of the second daemon. */
  nextScan(): Promise<{ readonly cpuSeconds: number; readonly hostBytes: number }>
  peakMb(): Record<string, number>
  /** Returns the number of times that either daemon has listed a member as suspect or failed. */
  suspicions(): number
  /** Returns either daemon's slowest response to a member list request. Probes may suffer the same delay. */
  slowestAnswerMs(): number
  stop(): void
}

export interface PairOptions {
  /** Whether the member lists are polled, which adds to the daemons' CPU time. */
  readonly isWatched: boolean
  /** Whether the second host declares the layer that `buildAndRollOut` needs. */
  readonly hasLayer?: boolean
}

/** Starts two daemons: the first receives the upload, and the second runs the app. */
export async function startPair(box: Sandbox, { isWatched, hasLayer = false }: PairOptions): Promise<Pair> {
  const daemons = await box.fleet(2, index => ({
    ...(index === 0 ? { group: 'ops' } : { group: GROUP, layers: hasLayer ? LAYERS : {} }),
    flags: ['--log-level', 'info'],
  }))
  const stopped = new AbortController()
  const clients = daemons.map(({ socket }) =>
    createClient({ endpoint: { address: `unix:${socket}` }, timeout: 60_000, signal: stopped.signal }),
  )
  let suspicions = 0
  let slowestAnswerMs = 0
  const watch = async (client: ApiClient): Promise<void> => {
    for (;;) {
      const asked = performance.now()
      const { members } = await client.call('GET /v1/members')
      slowestAnswerMs = Math.max(slowestAnswerMs, performance.now() - asked)
      if (members.some(({ status }) => status === 'suspect' || status === 'failed')) suspicions += 1
      await sleep(POLL_MS, undefined, { signal: stopped.signal })
    }
  }
  if (isWatched)
    for (const client of clients) watch(client).catch(error => stopped.signal.aborted || Promise.reject(error))
  const usage = (): number[] => [
    cpuTimesOf(process.pid).children,
    ...daemons.map(daemon => cpuTimesOf(daemon.process.pid!)).map(({ own, children }) => own + children),
  ]
  return {
    configure: run => writeFileSync(join(box.dir, 'deploy.yaml'), stringify({ ...DEPLOY_FILE, run })),
    async deploy() {
      const [before, bytesBefore] = [usage(), bytesOf(daemons[1]!)]
      const { began, uploaded, ended } = await fleetctlDeploy(box, daemons[0]!, 'cache')
      const [fleetctl = 0, first = 0, second = 0] = usage().map((seconds, at) => seconds - before[at]!)
      const hostBytes = bytesOf(daemons[1]!) - bytesBefore
      const { hosts } = await clients[0]!.call('GET /v1/rollouts/:group/hosts', { params: { group: GROUP } })
      if (hosts[0]?.outcome !== 'ok') throw new Error(`the second host does not run the app: ${JSON.stringify(hosts)}`)
      const { steps } = hosts[0]
      const [unpacking, waiting] = ['unpacking', 'waiting'].map(name => steps.find(({ stage }) => stage === name)!.at)
      const phases = {
        'build and upload': (uploaded - began) / 1000,
        fetch: (unpacking! - uploaded) / 1000,
        unpack: (waiting! - unpacking!) / 1000,
        'permit and checks': (ended - waiting!) / 1000,
      }
      const cpuSeconds = { fleetctl, 'first daemon': first, 'second daemon': second }
      return { seconds: (ended - began) / 1000, phases, cpuSeconds, hostBytes }
    },
    async build() {
      const { began, ended } = await fleetctlDeploy(box, daemons[0]!, 'dry-run-cache', '--dry-run')
      return (ended - began) / 1000
    },
    buildAndRollOut: () => buildAndRollOut(box, daemons[0]!),
    nextScan: () => nextScan(daemons[1]!, clients[1]!),
    peakMb: () => ({ 'first daemon': peakMb(daemons[0]!), 'second daemon': peakMb(daemons[1]!) }),
    suspicions: () => suspicions,
    slowestAnswerMs: () => slowestAnswerMs,
    stop: () => stopped.abort(),
  }
}

/** Runs `fleetctl deploy`, and notes the time at which it reports that the upload is complete. */
async function fleetctlDeploy(
  box: Sandbox,
  daemon: Daemon,
  cache: string,
  ...flags: string[]
): Promise<{ began: number; uploaded: number; ended: number }> {
  const args = [FLEETCTL, '--api', `unix:${daemon.socket}`, '--key', box.operatorKey, 'deploy', box.dir, ...flags]
  const began = Date.now()
  const child = spawn(process.execPath, args, { env: { ...process.env, XDG_CACHE_HOME: join(box.dir, cache) } })
  let uploaded = 0
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', text => {
      output += text
      if (uploaded === 0 && /^deploying /m.test(output)) uploaded = Date.now()
    })
  const [code] = await once(child, 'close')
  if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}:\n${output}`)
  return { began, uploaded, ended: Date.now() }
}

async function buildAndRollOut(box: Sandbox, daemon: Daemon): ReturnType<Pair['buildAndRollOut']> {
  const time = async (...args: string[]): Promise<number> => {
    const began = performance.now()
    const common = [FLEETCTL, '--api', `unix:${daemon.socket}`, '--key', box.operatorKey]
    await run(process.execPath, [...common, ...args], {
      env: { ...process.env, XDG_CACHE_HOME: join(box.dir, 'cache') },
    })
    return (performance.now() - began) / 1000
  }
  const build = await time('image', 'build', join(box.dir, 'tree'), '--name', 'tree', '--version', 'v1')
  const target = ['--group', GROUP, '--layer', 'files', '--image', 'tree:v1']
  return { build, rollout: await time('rollout', 'start', ...target, '--min-healthy', '0s', '--deadline', '10m') }
}

/** Measures from the end of one scan to the end of the next. */
async function nextScan(daemon: Daemon, client: ApiClient): ReturnType<Pair['nextScan']> {
  const lastScan = async (): Promise<number | undefined> =>
    (await client.call('GET /v1/drift', { query: {} })).layers[0]?.compared?.at
  const afterScan = async (): Promise<{ cpuSeconds: number; hostBytes: number }> => {
    for (const last = await lastScan(); (await lastScan()) === last;) await sleep(POLL_MS)
    return { cpuSeconds: cpuTimesOf(daemon.process.pid!).own, hostBytes: bytesOf(daemon) }
  }
  const [before, after] = [await afterScan(), await afterScan()]
  return { cpuSeconds: after.cpuSeconds - before.cpuSeconds, hostBytes: after.hostBytes - before.hostBytes }
}

function bytesOf({ process: { pid } }: Daemon): number {
  const [, read, written] = /rchar: (\d+)\nwchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))!
  return Number(read) + Number(written)
}

/** Reads the CPU seconds of a process and of its exited children (fields 14 to 17 of /proc/PID/stat). */
function cpuTimesOf(pid: number): { own: number; children: number } {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
  const secondsAt = (at: number): number => (Number(fields[at]) + Number(fields[at + 1])) / TICKS_PER_SECOND
  return { own: secondsAt(11), children: secondsAt(13) }
}

function peakMb({ process: { pid } }: Daemon): number {
  return (Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) * 1024) / 1e6
}
