import { createClock } from '../../../daemon/base/clock.ts'
import { createHostLock } from '../../../daemon/rollout/host-lock.ts'
import { type Digest, eraOf, type Millis, type NodeId, type Random } from '../../../protocol/index.ts'
import { genesis, type LedgerValue, type VoterState } from '../../../rollout/index.ts'
import { createAgenda } from '../heap.ts'
import { createChecks } from './checks/index.ts'
import { createSteeringCheck } from './checks/steering.ts'
import { EPOCH_START, imagesOf, NODES, nodesOf } from './fleet.ts'
import type { Broken } from './planted-faults.ts'
import type { AppSpec, RarePause, Schedule } from './schedule.ts'
import { newTally } from './tally.ts'
import type { Host, Layer, Member, World } from './types.ts'
import { createWatch } from './watch.ts'

export function createWorld(schedule: Schedule, random: Random, broken: Broken | undefined): World {
  const agenda = createAgenda()
  const nodes = nodesOf(schedule.hosts)
  const voters = nodes.slice(0, schedule.voters)
  const configured = schedule.apps.filter(({ isRelease, isDeployed }) => !isRelease || isDeployed)
  const targets = Object.fromEntries(configured.map(({ name }) => [name, imagesOf(name)[0]!]))
  const begin: LedgerValue = { ...genesis('web', voters), targets: schedule.firstEver ? {} : targets }
  const world: World = {
    random,
    schedule,
    broken,
    agenda,
    hosts: new Map(),
    all: [],
    begin,
    watch: createWatch(begin),
    checks: createChecks(() => world),
    rogue: undefined,
    steering: createSteeringCheck(() => world),
    orders: [],
    now: EPOCH_START,
    recovery: undefined,
    faulty: true,
    calmSince: EPOCH_START,
    neglected: schedule.churn?.neglected,
    tally: newTally(),
    sides: new Map(),
    sideOf: node => world.sides.get(node) ?? 0,
    oneWay: undefined,
    reaches(from, to) {
      const { oneWay } = world
      if (schedule.outages && from !== to && [from, to].some(node => isOffline(world, world.hosts.get(node)!)))
        return false
      if (oneWay !== undefined && (oneWay.is === 'mute' ? from : to) === oneWay.node) return false
      return world.sideOf(from) === world.sideOf(to)
    },
    plans: new Map(),
    plan: id => (id === null ? undefined : world.plans.get(id)),
    at(host, delay, run) {
      const { life } = host
      const event = (): void => {
        if (!host.alive || host.life !== life) return
        if (host.pausedUntil > world.now) return agenda.add(host.pausedUntil, event)
        run()
      }
      agenda.add(world.now + delay, event)
    },
    latency() {
      const late = world.faulty && random.int(20) === 0
      if (late) world.tally['message-late'] += 1
      return 1 + random.int(late ? 400 : 15)
    },
    deliver(from, to, run) {
      const copies = world.faulty && random.int(50) === 0 ? 2 : 1
      for (let copy = 0; copy < copies; copy++) {
        if (copy > 0) world.tally['message-repeated'] += 1
        if (world.faulty && random.float() < schedule.loss) world.tally['message-lost'] += 1
        else if (!world.reaches(from.node, to.node)) world.tally['message-cut'] += 1
        else world.at(to, world.latency(), run)
      }
    },
    learn: () => {},
    onTurn: undefined,
  }
  for (const node of nodes) addHost(world, node, 1)
  if (schedule.rogue !== undefined) world.rogue = newHost(NODES[schedule.hosts]!, begin, [], undefined as never)
  return world
}

export const isOffline = ({ now }: World, { offlineUntil }: Host): boolean => now < offlineUntil

export const isUpgraded = ({ now, schedule }: World): boolean => now >= schedule.upgradedAt

/**
 * Whether a host may use this ledger value. After a ledger recovery, the host must have received the signed recovery
 * before it uses the new values.
 */
export const isOfEra = ({ recovered }: Host, { epoch }: LedgerValue): boolean =>
  eraOf(epoch) <= eraOf(recovered?.epoch ?? 0)

/** Returns the ledger value from which the host takes the current voter set. That value may be unverified. */
export const believedBy = ({ first, hearsay }: Host): LedgerValue =>
  hearsay !== undefined && hearsay.epoch > first.epoch ? hearsay : first

/** Updates the host's voter set from a committed value, if that value's epoch is newer than the host's. */
export function useVotersOf(host: Host, first: LedgerValue | undefined): void {
  if (first === undefined || first.epoch <= host.first.epoch || first.successors !== null) return
  host.first = first
  host.round = 0
}

export const seesAlive = (world: World, host: Host, node: NodeId): boolean =>
  node === host.node || (world.hosts.get(node)?.alive !== false && world.reaches(node, host.node))

/** Creates the clock for a newly started daemon, rounded down to whole milliseconds. */
export function clockOf(world: World, host: Host): () => Millis {
  const exact = createClock(
    () => world.now + host.skew,
    () => world.now - EPOCH_START,
  )
  return () => Math.floor(exact()) as Millis
}

export const happens = ({ random, schedule }: World, pause: RarePause, oneIn: number): boolean =>
  random.int(oneIn) === 0 || schedule.always === pause

/** Pauses a host's process for `long` milliseconds, unless the process is already paused. */
export function pauseFor(world: World, host: Host, long: number, why: 'pause' | 'long-pause' | RarePause): void {
  // Check `faulty` here too, because an event delayed by an earlier pause may run after the faults have stopped.
  if (host.pausedUntil > world.now || !world.faulty) return
  world.tally[why] += 1
  host.pausedUntil = world.now + long
  host.absentSince = world.now
}

function newLayer({ name, isRelease, isSystem = false }: AppSpec, current: Digest | null): Layer {
  return {
    name,
    isRelease,
    isSystem,
    system: undefined,
    current,
    machine: undefined as never,
    tasks: [],
    jobWakes: 0,
    intent: null,
    asking: false,
    wakes: 0,
    lastInputAt: 0,
    clockLeadMs: 0,
    disrupted: false,
    wasEmpty: false,
    drained: false,
    reporting: false,
    position: {},
    faulty: false,
    repaired: false,
    failingSince: Number.POSITIVE_INFINITY,
    hasFailedOnce: false,
  }
}

/**
 * Adds a host without starting its daemon. Layers declared in fleetd.yaml run `version`, or are empty for version 0.
 */
export function addHost(world: World, node: NodeId, version: number): Host {
  const isFirst = world.all.length < world.schedule.hosts && !world.schedule.firstEver
  const layers = world.schedule.apps.map(app =>
    newLayer(app, app.isRelease && !(app.isDeployed && isFirst) ? null : (imagesOf(app.name)[version - 1] ?? null)),
  )
  for (const layer of layers) layer.system = layers.find(other => other.isSystem && other !== layer)
  const rack = world.all.length % 3 === 1 ? 'b' : 'a'
  const member: Member = {
    rack,
    since: world.now,
    off: false,
    state: 'member',
    offeredIn: 0,
    seen: undefined,
    view: undefined as never,
    disk: world.all.length % 3 === 0 ? 'hdd' : 'ssd',
    group: 'web',
  }
  const host = newHost(node, world.begin, layers, member)
  host.clock = clockOf(world, host)
  world.hosts.set(node, host)
  world.all.push(host)
  return host
}

function newHost(node: NodeId, begin: LedgerValue, layers: readonly Layer[], member: Member): Host {
  const zero = { round: 0, node: '' }
  const voter: VoterState | null = begin.voters.includes(node)
    ? { first: begin, promised: zero, accepted: zero, value: begin, plan: null }
    : null
  return {
    node,
    layers,
    member,
    recall: { lostUpTo: 0, forgotten: undefined, caughtUp: 0, waiting: new Map() },
    hearsay: undefined,
    alive: true,
    gone: false,
    life: 0,
    kill: () => undefined,
    pausedUntil: 0,
    offlineUntil: 0,
    absentSince: 0,
    skew: 0,
    clock: undefined as never,
    drain: undefined as never,
    drainIntent: null,
    drainWakes: 0,
    lock: createHostLock(),
    intentFreeAt: 0,
    drained: false,
    memory: voter,
    disk: voter,
    diskFreeAt: 0,
    silent: false,
    heard: undefined,
    recovered: undefined,
    first: begin,
    round: 0,
    busy: false,
    passedOver: new Map(),
    committed: undefined,
    waiting: [],
    prepared: undefined,
  }
}
