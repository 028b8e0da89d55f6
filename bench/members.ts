// Measures how fast members converge after a join, a kill -9, a three-second pause and a user event. Measurements
// alternate between this build's fleet and the released build's. A short run: `--count 5 --kills 1 --events 3`.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { type ApiClient, createClient } from '../cli/connection/client.ts'
import { type Daemon, type Sandbox, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Build, CURRENT, noWorseThan, RELEASED } from './builds.ts'
import { type Figure, median, report } from './report.ts'
import { mean } from './usage.ts'

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '20' },
    kills: { type: 'string', default: '5' },
    events: { type: 'string', default: '100' },
  },
})
const [COUNT, KILLS, EVENTS] = [Number(values.count), Number(values.kills), Number(values.events)]
const STOP_MS = 3_000
const EVENT_PAUSE_MS = 300
const TARGET_SECONDS = 3
const FLAGS = ['--profile', 'lan', '--log-level', 'info']

type Statuses = ReadonlyMap<string, string>

/** One build's daemons and their measurements. Event delivery times are in milliseconds, other times in seconds. */
interface Fleet {
  startLast(): Promise<Daemon>
  readonly daemons: Daemon[]
  readonly joins: number[]
  readonly detections: number[]
  readonly refutations: number[]
  readonly deliveries: number[]
}

const finished = new AbortController()
const boxes = [await sandbox(), await sandbox()] as const
try {
  const fleets = [await startFleet(RELEASED, boxes[0]), await startFleet(CURRENT, boxes[1])] as const
  for (const fleet of fleets) fleet.joins.push(await join(fleet))
  for (let kill = 0; kill < KILLS; kill++)
    for (const { daemons, detections } of fleets) detections.push(await detect(daemons, 1 + ((kill * 3) % (COUNT - 1))))
  for (const { daemons, refutations } of fleets) refutations.push(await refute(daemons))
  const senders = fleets.map(({ daemons }) => eventSender(daemons))
  // Send one unmeasured event to confirm that every event stream is open.
  for (const send of senders) await send(0)
  for (let event = 1; event <= EVENTS; event++)
    for (const [index, send] of senders.entries()) fleets[index]!.deliveries.push(...(await send(event)))

  const row = (what: string, unit: string, of: (fleet: Fleet) => number, aim?: typeof noWorseThan): Figure[] => {
    const [released, value] = [of(fleets[0]), of(fleets[1])]
    return [
      { what: `${COUNT} daemons: ${RELEASED.name}, ${what}`, value: released, unit },
      { what: `${COUNT} daemons: ${CURRENT.name}, ${what}`, value, unit, ...aim?.(released, value) },
    ]
  }
  report('members', [
    ...row('full membership after the last start', 's', ({ joins }) => mean(joins), withinTarget),
    ...row('kill -9 detected by every member, mean', 's', ({ detections }) => mean(detections), noWorseThan),
    ...row('kill -9 detected by every member, longest', 's', ({ detections }) => Math.max(...detections), withinTarget),
    ...row('alive at every member again, after a stop of 3 s', 's', ({ refutations }) => mean(refutations)),
    ...row('event delivery, median', 'ms', ({ deliveries }) => median(deliveries), noWorseThan),
    ...row('event delivery, longest', 'ms', ({ deliveries }) => Math.max(...deliveries)),
  ])
} finally {
  finished.abort()
  for (const box of boxes) await box.close()
}

function withinTarget(_released: number, value: number): Pick<Figure, 'target' | 'held'> {
  return { target: `within ${TARGET_SECONDS}`, held: value <= TARGET_SECONDS }
}

/** Starts all daemons but the last. Polling them also loads their API code, which keeps that out of the timings. */
async function startFleet({ fleetd }: Build, box: Sandbox): Promise<Fleet> {
  const options = { program: fleetd, flags: FLAGS }
  const daemons = await box.fleet(COUNT - 1, () => options)
  const { token } = await daemons[0]!.json<{ token: string }>('invite', '--ttl', '1h')
  await untilAllAlive(daemons)
  const startLast = (): Promise<Daemon> => box.start({ name: `n${COUNT - 1}`, join: [token], ...options })
  return { daemons, startLast, joins: [], detections: [], refutations: [], deliveries: [] }
}

function untilAllAlive(daemons: readonly Daemon[]): Promise<void> {
  const count = daemons.length
  return until(`${count} alive`, daemons, seen => [...seen.values()].filter(each => each === 'alive').length === count)
}

async function join({ daemons, startLast }: Fleet): Promise<number> {
  const started = performance.now()
  daemons.push(await startLast())
  await untilAllAlive(daemons)
  return since(started)
}

/** Kills a daemon and restarts it. Returns the seconds until all other daemons had marked it as failed. */
async function detect(daemons: Daemon[], index: number): Promise<number> {
  const victim = daemons[index]!
  const others = daemons.filter(daemon => daemon !== victim)
  const killed = performance.now()
  victim.kill('SIGKILL')
  await until(`${victim.name} to be failed`, others, seen => seen.get(victim.name) === 'failed')
  const seconds = since(killed)
  daemons[index] = await victim.restart()
  await until(`${victim.name} to be back`, others, seen => seen.get(victim.name) === 'alive')
  return seconds
}

async function refute(daemons: readonly Daemon[]): Promise<number> {
  const sleeper = daemons[COUNT >> 1]!
  sleeper.kill('SIGSTOP')
  await sleep(STOP_MS)
  sleeper.kill('SIGCONT')
  const continued = performance.now()
  await until(`${sleeper.name} to be alive`, daemons, seen => seen.get(sleeper.name) === 'alive')
  return since(continued)
}

/** Subscribes to all daemons' events. Returns a function that sends an event and times its arrival at each daemon. */
function eventSender(daemons: readonly Daemon[]): (serial: number) => Promise<number[]> {
  const arrivals = new Map<string, number[]>()
  const follow = async (daemon: Daemon): Promise<void> => {
    for await (const { name } of clientOf(daemon).updates('GET /v1/events', { query: { since: '0', follow: 'true' } }))
      arrivals.get(name)?.push(performance.now())
  }
  for (const daemon of daemons) follow(daemon).catch(error => finished.signal.aborted || Promise.reject(error))
  return async serial => {
    const [name, times] = [`bench-${serial}`, [] as number[]]
    arrivals.set(name, times)
    const sent = performance.now()
    await clientOf(daemons[serial % COUNT]!).call('POST /v1/events', { body: { name } })
    await eventually(`${name} to be delivered everywhere`, () => times.length >= COUNT)
    await sleep(EVENT_PAUSE_MS)
    return times.map(at => at - sent)
  }
}

function since(began: number): number {
  return (performance.now() - began) / 1_000
}

/**
 * Waits until `holds` is true for every daemon's member list. To keep the load low, a daemon that has passed is not
 * polled again.
 */
async function until(what: string, daemons: readonly Daemon[], holds: (seen: Statuses) => boolean): Promise<void> {
  const isHeld = async (daemon: Daemon): Promise<boolean> => {
    const { members } = await clientOf(daemon).call('GET /v1/members')
    return holds(new Map(members.map(({ name, status }) => [name, status])))
  }
  await Promise.all(
    daemons.map(daemon => eventually(`${what} at ${daemon.name}`, () => isHeld(daemon), { seconds: 60, everyMs: 50 })),
  )
}

function clientOf({ socket }: Daemon): ApiClient {
  return createClient({ endpoint: { address: `unix:${socket}` }, timeout: 600_000, signal: finished.signal })
}
