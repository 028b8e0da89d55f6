import { millis, type NodeId, seededRandom } from '../../protocol/index.ts'
import { apply, appsOf, gossipDelayMs, isRefusal, type LedgerValue } from '../../rollout/index.ts'
import { EPOCH_START, nodesOf, planOf, V1, V2 } from '../../test/sim/ledger/fleet.ts'
import { boot, hear } from '../../test/sim/ledger/hosts.ts'
import type { Host } from '../../test/sim/ledger/types.ts'
import { createWorld } from '../../test/sim/ledger/world.ts'
import type { Figure } from '../report.ts'
import { boundOf, mean, type Setting } from './setting.ts'
import { LedgerTraffic } from './traffic.ts'

/**
 * Returns how often each simulated host reads the ledger, in milliseconds. The interval is 5 s for up to 50 hosts, and
 * then grows so that the voters' load stays constant. Real daemons limit that load differently: in a large group, most
 * hosts poll a neighbour instead of the voters.
 */
const readEvery = (hosts: number): number => 5_000 * Math.max(1, hosts / 50)
const VOTERS = 5

interface Turn {
  asks: number
  granted?: true
  down?: number
  up?: number
}

/** Simulates a complete rollout in virtual time, with the real state machines, proposers and voters and no faults. */
export function simulate(setting: Setting, target: number, seed = 1): Figure[] {
  const { count, budget, minHealthy } = setting
  const plan = planOf({
    hosts: count,
    k: budget,
    canary: 0,
    maxFailed: 1,
    generation: 1,
    image: V2,
    previous: V1,
    force: false,
    minHealthy,
  })
  const world = createWorld(
    {
      voters: VOTERS,
      hosts: count,
      k: budget,
      canary: 0,
      maxFailed: 1,
      loss: 0,
      firstEver: false,
      apps: [{ name: 'app', k: budget, isRelease: false }],
      cap: undefined,
      upgradedAt: EPOCH_START,
      notAfter: undefined,
      losesOne: false,
      losesMajority: false,
      drains: false,
      clocksJump: false,
      delegates: true,
      hasNoDuties: true,
      readEvery: readEvery(count),
      isHealthy: () => true,
    },
    seededRandom(seed),
    undefined,
  )
  world.faulty = false
  world.plans.set(plan.id, plan)
  world.watch.meant(plan)
  const begun = apply(world.begin, { type: 'start', plan, convert: [], now: millis(EPOCH_START) }, world.plan)
  if (isRefusal(begun)) throw new Error(begun.reason)
  const turns = new Map<NodeId, Turn>(nodesOf(count).map(node => [node, { asks: 0 }]))
  const order: NodeId[] = []
  const traffic = new LedgerTraffic(count, plan.bytes.byteLength)
  let announced = { value: begun, at: Number.NEGATIVE_INFINITY }
  /** Gossips the newest ledger value, with the same rate limit as daemon/ledger/gossip/publisher.ts. */
  const announce = (value: LedgerValue): void => {
    if (value !== world.watch.newest()) return
    const due = announced.at + gossipDelayMs(announced.value, value)
    if (due > world.now) return world.agenda.add(due, () => announce(value))
    announced = { value, at: world.now }
    traffic.gossip(value)
    for (const host of world.all) world.at(host, world.latency(), () => hearIfNew(host, value))
  }
  const hearIfNew = (host: Host, value: LedgerValue): void => {
    if (value.version > (host.heard?.version ?? -1)) hear(world, host, value)
  }
  world.onMessage = (from, to, message) => {
    traffic.message(from.node, message)
    // The response to a host's proposal also tells that host the current ledger value.
    if (message.type === 'outcome' && message.body.type !== 'no-quorum') {
      const { value } = message.body
      world.at(to, 0, () => hearIfNew(to, value))
    }
  }
  world.learn = value => {
    if (value.version <= world.watch.newest().version) return
    world.watch.committed(value, world.now)
    for (const { node } of value.permits) {
      const turn = turns.get(node)!
      if (turn.granted !== undefined) continue
      turn.granted = true
      order.push(node)
    }
    hearIfNew(world.all[0]!, value)
    announce(value)
  }
  world.onTurn = ({ node }, what) => {
    const turn = turns.get(node)!
    if (what === 'asks') turn.asks += 1
    else turn[what] ??= world.now
  }
  for (const host of world.all) {
    host.first = begun
    if (host.memory !== null) host.memory = { ...host.memory, first: begun, value: begun }
    host.disk = host.memory
    boot(world, host)
  }
  world.learn(begun)

  while (appsOf(world.watch.newest())[0]!.phase !== 'done') {
    const event = world.agenda.next()
    if (event === undefined) throw new Error('nothing is left to happen')
    world.now = Math.max(world.now, event.at)
    event.run()
  }
  if (world.watch.violations.length > 0) throw new Error(world.watch.violations.join('; '))

  const all = [...turns.values()]
  const seconds = (world.now - EPOCH_START) / 1_000
  const disrupt = mean(all.map(({ down, up }) => (up! - down! - minHealthy) / 1_000))
  const bound = boundOf(setting, disrupt)
  const asks = all.map(turn => turn.asks)
  const wanted = [...turns.keys()]
  const late = order.map((node, at) => at - wanted.indexOf(node))
  return [
    {
      what: `${count} simulated hosts, ${budget} at a time, each healthy for ${minHealthy / 1_000} s`,
      value: seconds,
      unit: 's',
    },
    { what: 'a host is down for, mean', value: disrupt, unit: 's' },
    { what: 'bound: ceil(N/K) * (down + healthy)', value: bound, unit: 's' },
    {
      what: 'time / bound',
      value: seconds / bound,
      unit: 'x',
      target: `at most ${target}`,
      held: seconds / bound <= target,
    },
    { what: 'permit requests per host, mean', value: mean(asks), unit: '' },
    {
      what: 'permit requests per host, maximum',
      value: Math.max(...asks),
      unit: '',
      target: 'at most 20',
      held: Math.max(...asks) <= 20,
    },
    {
      what: 'longest delay in the queue, in places',
      value: Math.max(...late),
      unit: '',
      target: `at most ${2 * budget}`,
      held: Math.max(...late) <= 2 * budget,
    },
    ...traffic.figures(world.all[0]!.node),
  ]
}
