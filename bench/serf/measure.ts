import { setTimeout as sleep } from 'node:timers/promises'
import { seededRandom } from '../../protocol/index.ts'
import {
  type Agent,
  bytesSent,
  endFleet,
  members,
  processorSeconds,
  residentMb,
  type System,
  startAgent,
  startFleet,
  type Where,
} from './fleets.ts'
import { dropOnTheWay, type Place, undisturbed } from './lan.ts'

/** The results for fleetd or Serf at one fleet size. Times are in milliseconds. */
export interface Measured {
  readonly joined: number
  readonly crash: readonly number[]
  readonly silent: readonly number[]
  readonly events: readonly number[]
  /** How many times any agent marked a live member as failed, including repeats. */
  readonly falselyFailed: number
  /** The number of distinct members that were wrongly marked as failed. */
  readonly membersFalselyFailed: number
  readonly residentMb: number
  /** An idle agent's CPU use, as a percentage of one core. */
  readonly processorPercent: number
  /** An idle agent's outgoing traffic, including transport overhead. */
  readonly bytesPerSecond: number
}

export interface Settings extends Where {
  readonly count: number
  readonly crashes: number
  readonly silences: number
  readonly events: number
  readonly quietSeconds: number
  readonly lossSeconds: number
}

/** How often to poll member lists in untimed phases, in milliseconds. Polling is slow to spare the shared CPUs. */
const LOOK_EVERY = 500
/** The member list polling interval for the agent whose join is being timed, in milliseconds. */
const LOOK_AT_ONE_EVERY = 30
/** Milliseconds to wait before measuring idle use, while connections and garbage from the joins are cleaned up. */
const SETTLE = 75_000
/**
 * The interval between events, in milliseconds. It is long enough that 50 agents do not saturate two cores, which would
 * measure throughput instead of latency.
 */
const EVENT_EVERY = 1_000
/** The delay between injected faults, in milliseconds. It lets all agents recover from the previous fault. */
const BETWEEN = 8_000

export async function measure(system: System, settings: Settings): Promise<Measured> {
  const { count, place } = settings
  const say = progress(system, count)
  say('starting')
  const agents = await startFleet(system, count - 1, settings)
  try {
    await everywhere(agents, seesAll(count - 1))
    const last = `n${count - 1}`
    const began = performance.now()
    const seen = tell(agents, system.says.joined(last))
    agents.push(await startAgent(system, count - 1, settings))
    await Promise.all([seen, everywhere(agents.slice(-1), seesAll(count), LOOK_AT_ONE_EVERY)])
    const joined = performance.now() - began
    say(`all see all after ${Math.round(joined)} ms; quiet`)
    const quiet = await quietly(agents, settings.quietSeconds)
    const events = await deliverEvents(agents, settings.events)
    const { crash, silent } = await detectFailures(system, agents, settings)
    const loss = await underLoss(agents, settings.lossSeconds, place)
    say(`${loss.falselyFailed} times a member was held for failed that was not`)
    return { joined, crash, silent, events, ...loss, ...quiet }
  } finally {
    undisturbed(place)
    await endFleet(agents)
  }
}

export type Detection = Pick<Measured, 'crash' | 'silent'>

/** Measures only how soon failures are detected. */
export async function measureDetection(system: System, settings: Settings): Promise<Detection> {
  const agents = await startFleet(system, settings.count, settings)
  try {
    await everywhere(agents, seesAll(settings.count))
    return await detectFailures(system, agents, settings)
  } finally {
    undisturbed(settings.place)
    await endFleet(agents)
  }
}

async function detectFailures(system: System, agents: Agent[], settings: Settings): Promise<Detection> {
  const { count, place } = settings
  const say = progress(system, count)
  // Never pick agent 0 as the victim, because the others join through it.
  const victim = (n: number): number => 1 + ((n * 3) % (count - 1))
  const crash: number[] = []
  for (let n = 0; n < settings.crashes; n++) {
    crash.push(await crashOne(system, agents, victim(n), settings))
    say(`a crash was seen by all after ${Math.round(crash.at(-1)!)} ms`)
  }
  const silent: number[] = []
  for (let n = 0; n < settings.silences; n++) {
    silent.push(await silenceOne(system, agents, victim(n + settings.crashes), place))
    say(`a silent host was seen by all after ${Math.round(silent.at(-1)!)} ms`)
  }
  return { crash, silent }
}

const progress =
  (system: System, count: number) =>
  (what: string): void =>
    void process.stderr.write(`${new Date().toISOString()} ${system.name} ${count}: ${what}\n`)

const isAlive = ({ status }: { status: string }): boolean => status === 'alive'

/** Polls each agent until `holds` is true for that agent. */
async function everywhere(
  agents: readonly Agent[],
  holds: (agent: Agent) => Promise<boolean>,
  every = LOOK_EVERY,
): Promise<void> {
  const end = performance.now() + 180_000
  await Promise.all(
    agents.map(async agent => {
      while (!(await holds(agent).catch(() => false))) {
        if (performance.now() > end) throw new Error(`${agent.name} does not see it after three minutes`)
        await sleep(every)
      }
    }),
  )
}
const seesAll = (count: number) => async (agent: Agent) => (await members(agent)).filter(isAlive).length === count
/** Resolves when every agent has logged `text`. */
const tell = (agents: readonly Agent[], text: string) => Promise.all(agents.map(({ client }) => client.logged(text)))

async function crashOne(system: System, agents: Agent[], index: number, where: Where): Promise<number> {
  const victim = agents[index]!
  const others = agents.filter(agent => agent !== victim)
  victim.client.close()
  await sleep(BETWEEN)
  const seen = tell(others, system.says.failed(victim.name))
  const began = performance.now()
  victim.process.kill('SIGKILL')
  await seen
  const took = performance.now() - began
  agents[index] = await startAgent(system, index, where)
  await everywhere(agents, seesAll(agents.length))
  return took
}

/** Drops all packets to and from one host, and returns the time until all other agents mark it as failed. */
async function silenceOne(system: System, agents: readonly Agent[], index: number, place: Place): Promise<number> {
  const victim = agents[index]!
  const others = agents.filter(agent => agent !== victim)
  await sleep(BETWEEN)
  const seen = tell(others, system.says.failed(victim.name))
  const began = performance.now()
  dropOnTheWay(place, `ip saddr ${victim.host} drop`, `ip daddr ${victim.host} drop`)
  await seen
  const took = performance.now() - began
  undisturbed(place)
  await everywhere(agents, seesAll(agents.length))
  return took
}

/** Sends events from each agent in turn, and returns the delivery latency of every event at every agent. */
async function deliverEvents(agents: readonly Agent[], count: number): Promise<number[]> {
  const firedAt = new Map<string, number>()
  const took: number[] = []
  for (const agent of agents)
    await agent.client.stream('user', event => {
      const at = firedAt.get(String(event.Name))
      if (at !== undefined) took.push(performance.now() - at)
    })
  for (let n = 0; n < count; n++) {
    const name = `bench-${n}`
    firedAt.set(name, performance.now())
    await agents[n % agents.length]!.client.ask('event', { Name: name, Payload: new Uint8Array(100), Coalesce: false })
    await sleep(EVENT_EVERY)
  }
  const end = performance.now() + 30_000
  while (took.length < count * agents.length && performance.now() < end) await sleep(20)
  // Count each missing delivery as the full 30-second timeout.
  while (took.length < count * agents.length) took.push(30_000)
  return took
}

async function quietly(agents: readonly Agent[], seconds: number) {
  await sleep(SETTLE)
  const sent = (): number => agents.reduce((sum, agent) => sum + bytesSent(agent), 0)
  const before = { bytes: sent(), processor: agents.map(processorSeconds), at: performance.now() }
  await sleep(seconds * 1_000)
  const elapsed = (performance.now() - before.at) / 1_000
  const processor = agents.map((agent, index) => processorSeconds(agent) - before.processor[index]!)
  return {
    residentMb: mean(agents.map(residentMb)),
    processorPercent: (mean(processor) / elapsed) * 100,
    bytesPerSecond: (sent() - before.bytes) / elapsed / agents.length,
  }
}
const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length

/** Counts false failures under 20% packet loss, while 10% of the agents are repeatedly paused for 2 to 10 seconds. */
async function underLoss(agents: readonly Agent[], seconds: number, place: Place) {
  if (seconds === 0) return { falselyFailed: 0, membersFalselyFailed: 0 }
  const random = seededRandom(1)
  dropOnTheWay(place, 'numgen random mod 100 < 20 drop')
  const end = performance.now() + seconds * 1_000
  let falsely = 0
  const who = new Set<string>()
  const held = new Map<string, boolean>()
  const stopped = new Set<Agent>()
  const looking = agents.map(async agent => {
    while (performance.now() < end) {
      const seen = stopped.has(agent) ? [] : await members(agent).catch(() => [])
      for (const { name, status } of seen) {
        const key = `${agent.name} ${name}`
        if (status === 'failed' && held.get(key) !== true) {
          falsely += 1
          who.add(name)
        }
        held.set(key, status === 'failed')
      }
      await sleep(500)
    }
  })
  const stopping = Array.from({ length: Math.max(1, Math.round(agents.length / 10)) }, async (_, lane) => {
    const mine = agents.filter((_agent, index) => index % Math.max(1, Math.round(agents.length / 10)) === lane)
    while (performance.now() < end - 12_000) {
      const agent = random.pick(mine)!
      stopped.add(agent)
      agent.process.kill('SIGSTOP')
      await sleep(2_000 + random.int(8_000))
      agent.process.kill('SIGCONT')
      stopped.delete(agent)
      await sleep(1_000 + random.int(2_000))
    }
  })
  await Promise.all([...looking, ...stopping])
  undisturbed(place)
  return { falselyFailed: falsely, membersFalselyFailed: who.size }
}
