import type { Random } from '../../protocol/index.ts'
import { addressOf, hostsOn, on } from '../netns/support.ts'
import { type Daemon, sandbox } from '../support/daemons.ts'
import { createWorld } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { GAUGED, metricsOf } from './gauges.ts'
import { complaintsIn } from './log.ts'

/** The fleet under test, and a record of the actions on it. */
export interface Fleet {
  readonly random: Random
  /** Exempts the first `count` daemons from kills and restarts, so that their resource growth can be measured. */
  spare(count: number): void
  /** Returns a random daemon that may be killed or restarted. */
  mortal(): Daemon | undefined
  /** All daemons, in random order. */
  shuffled(): Daemon[]
  all(): readonly Daemon[]
  /** The `performance.now()` time at which each daemon's process started, by daemon name. */
  readonly started: ReadonlyMap<string, number>
  restart(daemon: Daemon, how: 'SIGTERM' | 'SIGKILL'): Promise<void>
  /** Partitions the hosts into two random halves until `heal`. */
  part(): void
  heal(): void
  parted(): boolean
  /** Returns the unexpected errors in the logs of all daemon processes, including processes that have exited. */
  complaints(): string[]
  /** The names of the events that a daemon has acknowledged. */
  readonly fired: Set<string>
  close(): Promise<void>
}

/** Starts each daemon in its own network namespace, all on one LAN. */
export async function startFleet(count: number, random: Random): Promise<Fleet> {
  const world = createWorld()
  const box = await sandbox()
  const hosts = hostsOn(world, world.lan(), count)
  const daemons = await box.fleet(count, index => ({
    ...on(hosts[index]!),
    within: [...hosts[index]!.within, ...GAUGED],
    flags: ['--profile', 'lan', '--log-level', 'info'],
  }))
  const started = new Map(daemons.map(({ name }) => [name, performance.now()]))
  const complaints: string[] = []
  const complaintsOf = (daemon: Daemon): string[] => complaintsIn(daemon.log()).map(each => `${daemon.name}: ${each}`)
  let spared = 0
  let parted = false
  return {
    random,
    spare(lucky) {
      spared = lucky
    },
    mortal: () => random.pick(daemons.slice(spared)),
    shuffled: () => random.shuffle(daemons),
    all: () => daemons,
    started,
    async restart(daemon, how) {
      daemon.kill(how)
      await daemon.exited()
      complaints.push(...complaintsOf(daemon))
      daemons[daemons.indexOf(daemon)] = await daemon.restart()
      started.set(daemon.name, performance.now())
    },
    part() {
      parted = true
      const order = random.shuffle([...hosts.keys()])
      const halves = [order.slice(0, count >> 1), order.slice(count >> 1)] as const
      for (const [mine, theirs] of [halves, halves.toReversed()])
        for (const index of mine!) hosts[index]!.drop(`ip saddr { ${theirs!.map(addressOf).join(', ')} }`)
    },
    heal() {
      if (parted) for (const host of hosts) host.hearAll()
      parted = false
    },
    parted: () => parted,
    complaints: () => [...complaints, ...daemons.flatMap(complaintsOf)],
    fired: new Set(),
    async close() {
      await box.close()
      world.close()
    },
  }
}

interface Member {
  readonly id: string
  readonly name: string
  readonly status: string
  readonly tags: Readonly<Record<string, string>>
}

const viewOf = async (daemon: Daemon): Promise<string> => {
  const { members } = await daemon.json<{ members: Member[] }>('members')
  const lines = members.map(({ id, name, status, tags }) =>
    JSON.stringify([id, name, status, Object.entries(tags).sort()]),
  )
  return lines.sort().join('\n')
}

/** Waits until all daemons list each other as alive, with the same tags. Call only after the faults have stopped. */
export async function untilOneView(fleet: Fleet, seconds: number): Promise<void> {
  const count = fleet.all().length
  let differs = ''
  await eventually(
    'one view everywhere',
    async () => {
      let first: string | undefined
      for (const daemon of fleet.all()) {
        const view = await viewOf(daemon)
        first ??= view
        differs = `${daemon.name}: ${view}`
        if (view !== first || view.split('\n').filter(line => line.includes('"alive"')).length !== count) return false
      }
      return true
    },
    { seconds, everyMs: 500, seen: () => differs },
  )
}

interface EventLine {
  readonly author: string
  readonly authorName: string
  readonly seq: number
  readonly name: string
}

/** Waits until every daemon has every acknowledged event, with no duplicates. */
export async function untilAllEvents(fleet: Fleet, seconds: number): Promise<void> {
  let lacking = ''
  await eventually(
    'all events at all daemons',
    async () => {
      for (const daemon of fleet.all()) {
        const { code, stdout, stderr } = await daemon.ctl('--format', 'json', 'events')
        if (code !== 0) throw new Error(stderr)
        const events = stdout
          .split('\n')
          .filter(Boolean)
          .map(line => JSON.parse(line) as EventLine)
        if (new Set(events.map(({ author, seq }) => `${author}/${seq}`)).size !== events.length)
          throw new Error(`${daemon.name} has an event twice`)
        const names = new Set(events.map(({ name }) => name))
        lacking = `${daemon.name} lacks ${[...fleet.fired].filter(name => !names.has(name)).join(' ')}`
        if (lacking !== `${daemon.name} lacks `) return false
      }
      return true
    },
    { seconds, everyMs: 500, seen: () => lacking },
  )
}

/** The target number of neighbours in a fleet of more than eleven members (docs/internals/membership.md). */
const NEIGHBOURS = 10

/** Waits until surplus overlay connections are closed, so that successive resource samples are comparable. */
export async function untilTrimmed(fleet: Fleet, seconds: number): Promise<void> {
  let most = ''
  await eventually(
    'connections that nobody wants to be closed',
    async () => {
      for (const daemon of fleet.all()) {
        const links = (await metricsOf(daemon)).get('fleet_links')!
        most = `${daemon.name} has ${links}`
        if (links > NEIGHBOURS) return false
      }
      return true
    },
    { seconds, everyMs: 1_000, seen: () => most },
  )
}
