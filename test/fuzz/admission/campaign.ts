// Starts a daemon, fuzzes one of its pre-admission code paths and prints the outcome as JSON. run.ts runs this script
// in a new network namespace.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  certify,
  LIMITS,
  type Millis,
  type NodeId,
  parseToken,
  type Random,
  seededRandom,
} from '../../../protocol/index.ts'
import { type Daemon, FLEETD, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { admitted, type Victim } from './client.ts'
import { newIdentity } from './noise.ts'
import { PATHS, type Prepare } from './paths.ts'
import { MB, type Outcome, type Reading } from './verdict.ts'
import { dial } from './wire.ts'

export interface Campaign {
  readonly path: string
  readonly seconds: number
  readonly perSecond: number
  readonly seed: number
  readonly plant: string | undefined
  readonly program: string | undefined
  readonly keepLog: string | undefined
}

/** The daemon's memory limit, enforced by the kernel. */
const MEMORY_CAP_BYTES = 1024 * MB
const MAX_VOLLEYS = 8
/** The wait after the last input, long enough for the daemon's own timeouts to close every connection. */
const SETTLE_MS = LIMITS.admission + 3_000

const campaign: Campaign = JSON.parse(process.argv[2]!)
// Require an isolated network, because mutated mDNS answers make the daemon dial arbitrary addresses.
if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error('refusing to fuzz outside a network namespace')

/**
 * In one round out of `every`, the fuzzer sends a burst of `size` inputs instead of a single input. Bursts on the dial
 * path are smaller, because the daemon makes at most 16 dials at a time.
 */
const BURST = { size: campaign.path === 'dial' ? 8 : 48, every: 200 }

const box = await sandbox()
const readingFile = join(box.dir, 'reading.json')

function startDaemon(): Promise<Daemon> {
  const environment = [
    `NODE_OPTIONS=--import=${new URL('probe.mjs', import.meta.url)}`,
    `FUZZ_READING=${readingFile}`,
    `FUZZ_PLANT=${campaign.plant ?? ''}`,
  ]
  const within = ['prlimit', `--data=${MEMORY_CAP_BYTES}`, '--core=0', 'env', ...environment]
  return box.start({ name: 'victim', init: true, mdns: true, within, program: campaign.program ?? FLEETD })
}

async function victimOf(daemon: Daemon): Promise<Victim> {
  const invite = await daemon.json<{ token: string }>('--timeout', '120s', 'invite', '--ttl', '24h')
  const token = parseToken(invite.token, Date.now() as Millis)
  const ready = logOf(daemon).find(({ msg }) => msg === 'fleetd ready')!
  const certificateFor = (node: NodeId) => certify(token, node, Date.now() as Millis).bytes
  return { port: daemon.port, id: ready.id, fleet: token.fleet, certificateFor }
}

function logOf(daemon: Daemon): { level: number | string; msg: string; id: NodeId }[] {
  const lines = daemon.log().split('\n').slice(0, -1)
  return lines.filter(text => text.startsWith('{')).map(text => JSON.parse(text))
}

const isRunning = ({ process }: Daemon): boolean => process.exitCode === null && process.signalCode === null

async function read(daemon: Daemon): Promise<Reading> {
  rmSync(readingFile, { force: true })
  daemon.kill('SIGUSR2')
  await eventually('a reading from the daemon', () => existsSync(readingFile) || !isRunning(daemon), { seconds: 60 })
  if (!isRunning(daemon)) throw new Error(`the daemon died: ${daemon.log().slice(-1_000)}`)
  return JSON.parse(readFileSync(readingFile, 'utf8'))
}

/** Sends inputs for `seconds`, then waits for the daemon to release its connections. */
async function attack(daemon: Daemon, prepare: Prepare, random: Random, seconds: number) {
  const counts = { inputs: 0, missed: 0 }
  const volley = async (size: number): Promise<void> => {
    const opened: Socket[] = []
    const own = (socket: Socket): Socket => opened[opened.push(socket) - 1]!
    const sockets = { own, connect: () => own(dial(daemon.port)) }
    for (const result of await Promise.allSettled(Array.from({ length: size }, () => prepare(sockets)))) {
      if (result.status === 'fulfilled') result.value()
      counts[result.status === 'fulfilled' ? 'inputs' : 'missed']++
    }
    for (const socket of opened) endLater(random, socket)
  }
  const running = new Set<Promise<void>>()
  const end = performance.now() + seconds * 1_000
  for (let round = 1; performance.now() < end && isRunning(daemon); round++) {
    // Limit concurrency, so that a slow machine lowers the rate instead of queueing attempts until they time out.
    if (running.size >= MAX_VOLLEYS) await Promise.race(running)
    const next: Promise<void> = volley(round % BURST.every === 20 ? BURST.size : 1).finally(() => running.delete(next))
    running.add(next)
    await sleep(1_000 / campaign.perSecond)
  }
  await Promise.all(running)
  await sleep(SETTLE_MS)
  return counts
}

/** Randomly closes the connection, resets it, or leaves it open past the daemon's timeout. */
function endLater(random: Random, socket: Socket): void {
  const how = random.int(10)
  const end = () => (how < 4 && !socket.connecting && socket.writable ? socket.resetAndDestroy() : socket.destroy())
  setTimeout(end, how === 0 ? SETTLE_MS + 10_000 : 100 + random.int(1_500))
}

async function fuzz(): Promise<Outcome> {
  const daemon = await startDaemon()
  const victim = await victimOf(daemon)
  const random = seededRandom(campaign.seed)
  await read(daemon) // discards the stalls of startup
  const prepare = await PATHS[campaign.path]!({ victim, random })
  await attack(daemon, prepare, random, Math.min(30, campaign.seconds))
  const start = await read(daemon)
  const counts = await attack(daemon, prepare, random, campaign.seconds)
  const end = await read(daemon)
  const logged = logOf(daemon).filter(({ level }) => [50, 60, 'error', 'fatal'].includes(level))
  const errors = [...new Set(logged.map(({ msg }) => `the daemon logged: ${msg}`))]
  await admitted(dial(victim.port), victim, newIdentity()).catch(error =>
    errors.push(`a member was locked out: ${error}`),
  )
  if (campaign.keepLog !== undefined) writeFileSync(join(campaign.keepLog, `${campaign.path}.log`), daemon.log())
  return { path: campaign.path, ...counts, start, end, errors }
}

try {
  console.log(JSON.stringify(await fuzz()))
} finally {
  await box.close()
}
process.exit(0)
