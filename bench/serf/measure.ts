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

/** What is measured of one kind of agent at one size. Times in milliseconds. */
export interface Measured {
  readonly joined: number
  readonly crash: readonly number[]
  readonly silent: readonly number[]
  readonly events: readonly number[]
  /** Pairs of an observer and a member that was up and that it held for failed, counted anew each time. */
  readonly falselyFailed: number
  /** How many different members that were. */
  readonly membersFalselyFailed: number
  readonly residentMb: number
  /** Of a core, idle. */
  readonly processorPercent: number
  /** Sent by each agent while nothing happens, with what its connections cost below it. */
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

/** All agents are asked this often whom they see, where it is not timed: being asked costs them processor time, which fifty on one machine do not have. Milliseconds. */
const LOOK_EVERY = 500
/** And the one that has just been started. Milliseconds. */
const LOOK_AT_ONE_EVERY = 30
/** A young fleet is not idle: what the way in has left behind is closed and collected within a minute and a quarter. Milliseconds. */
const SETTLE = 75_000
/** Between one event and the next: fifty agents that share two processors are asked how long a word takes, and not how many they can take. Milliseconds. */
const EVENT_EVERY = 1_000
/** Between one fault and the next, so that the one before is over for everybody. Milliseconds. */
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
  // The first of the fleet is spared: the others join through it.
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

/** Asks each agent until it holds there, and then no more. */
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
/** Resolves when each of them has said so in its log. */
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

/** No packet of one host gets through, either way, as when its cable is pulled. */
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

/** Fires events from agents in turn, and notes when each agent hands each of them out. */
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
  // What never came counts as what came last.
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

/** A fifth of all packets between agents is lost, and one agent in ten is stopped for two to ten seconds, again and again. */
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
