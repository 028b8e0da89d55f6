import { createHostLock } from '../../../daemon/rollout/host-lock.ts'
import type { Digest, NodeId } from '../../../protocol/index.ts'
import {
  type AppState,
  appState,
  isActive,
  isHostPermit,
  isPlaced,
  type LedgerValue,
  type Permit,
  placementAfter,
  vacantRosterId,
} from '../../../rollout/index.ts'
import { adopt, discover } from './claims.ts'
import { bootDrain, drainInput } from './drains.ts'
import { bootDuties, observeDuties } from './duties.ts'
import { bootLayer, input } from './layers.ts'
import { createMemberView } from './member-view.ts'
import { asHeard } from './planted.ts'
import { propose } from './proposals.ts'
import type { Host, World } from './types.ts'
import { findVoters, keepVoters } from './voter-changes.ts'
import { clockOf, isOfEra } from './world.ts'

// Simulates a host's daemon: startup, ledger polling, and dispatch of ledger values as in daemon/rollout/observer.ts.

/** Passes a ledger value to the host's state machines, which treat it as a possibly stale hint. */
export function hear(world: World, host: Host, value: LedgerValue): void {
  if (world.broken === 'deaf' || !isOfEra(host, value)) return
  const hasChurn = world.schedule.churn !== undefined
  if (world.rogue !== undefined) adopt(world, host, value)
  // Drop outdated values, as the daemon's cache does. Schedules without churn skip this filter, to test that the state
  // machines tolerate outdated values.
  if (hasChurn && host.heard !== undefined && value.version < host.heard.version) return
  host.heard = value
  observeDuties(world, host, value)
  const plans = (id: Digest) => asHeard(world, world.plan(id))
  for (const layer of host.layers) {
    const seat = hasChurn ? standIn(world, host, appState(value, layer.name, plans)) : undefined
    layer.position = seat === undefined ? {} : { seat }
    input(world, host, layer, { type: 'ledger', value, plans, host: host.member.view.labels, rosterId: seat })
  }
  drainInput(world, host, { type: 'ledger', value })
}

function standIn(world: World, { node, member }: Host, app: AppState): NodeId | undefined {
  const plan = world.plan(app.plan)?.body
  if (plan === undefined) return undefined
  const { labels, presence } = member.view
  const selected =
    plan.select !== undefined &&
    labels.matches(plan.select) === true &&
    [app, placementAfter(app, plan)].every(each => isPlaced(each, node, labels))
  return vacantRosterId(app, plan, { node, selected }, presence(plan))
}

export function boot(world: World, host: Host): void {
  const { tally } = world
  if (host.life > 0) {
    tally.restart += 1
    if (host.layers.some(({ intent }) => intent !== null)) tally['restart-with-intent'] += 1
    if (host.memory !== host.disk) tally['unwritten-lost'] += 1
  }
  host.alive = true
  host.life += 1
  host.kill = () => kill(world, host)
  host.silent = false
  host.busy = false
  host.waiting = []
  host.prepared = undefined
  host.committed = undefined
  host.clock = clockOf(world, host)
  host.heard = undefined
  host.memory = world.broken === 'voters-forget' ? null : host.disk
  host.disk = host.memory
  host.diskFreeAt = 0
  host.recall.caughtUp = 0
  host.recall.waiting.clear()
  host.hearsay = undefined
  if (world.rogue !== undefined) Object.assign(host, { first: host.disk?.first ?? world.begin, round: 0 })
  host.lock = createHostLock()
  Object.assign(host.member, { since: world.now, state: 'member', seen: undefined, isDismissed: false })
  host.member.view = createMemberView(world, host)
  for (const { name, intent, isSystem } of host.layers)
    if (intent !== null) host.lock.resume(name, isSystem ? 'system' : intent.act === 'release' ? 'exclusive' : 'shared')
  for (const layer of host.layers) bootLayer(world, host, layer)
  bootDrain(world, host)
  bootDuties(world, host)
  beat(world, host)
  if (world.schedule.churn !== undefined) keepVoters(world, host)
}

function askNeighbour(world: World, host: Host): void {
  const { heard } = host
  // During a rollout, deliver the cached value again on each poll, as the daemon does.
  const repeats = world.schedule.churn !== undefined && heard !== undefined && isActive(heard)
  if (repeats || heard?.permits.some(({ node }) => node === host.node)) look(world, host, heard!)
  const neighbour = world.random.pick(world.all)!
  world.deliver(host, neighbour, () => {
    const value = neighbour.heard
    if (value === undefined) return
    world.deliver(neighbour, host, () => {
      const known = host.heard
      if (known === undefined || (value.epoch - known.epoch || value.version - known.version) > 0)
        look(world, host, value)
    })
  })
}

export function look(world: World, host: Host, value: LedgerValue): void {
  hear(world, host, value)
  for (const permit of value.permits)
    if (permit.node === host.node && !isHostPermit(permit)) releaseIfOrphaned(world, host, permit)
}

function releaseIfOrphaned(world: World, host: Host, permit: Permit): void {
  const owners = host.layers.filter(({ name }) => name === (permit.app ?? name))
  if (!owners.every(({ machine }) => machine.view().needsNoPermit)) return
  if (host.lock.take(owners[0]!.name, permit.app === undefined ? 'exclusive' : 'shared') === undefined)
    input(world, host, owners[0]!, { type: 'forgotten', permit })
}

/** Polls the ledger. */
function beat(world: World, host: Host): void {
  const every = world.schedule.readEvery ?? 1_000
  world.at(host, every / 2 + world.random.int(1.5 * every), () => {
    if (world.schedule.churn !== undefined) findVoters(world, host)
    if (world.rogue !== undefined) discover(world, host)
    // Only voters and hosts with no cached value use a quorum read. Other hosts ask a neighbour, as in
    // daemon/ledger/group-ledger.ts.
    const asks = world.schedule.delegates && host.heard !== undefined && !host.first.voters.includes(host.node)
    if (asks) askNeighbour(world, host)
    else
      propose(world, host, null, outcome => {
        if (outcome.type === 'committed') look(world, host, outcome.value)
      })
    beat(world, host)
  })
}

export function kill(world: World, host: Host, minDownMs = 0): void {
  host.alive = false
  host.member.since = world.now
  const { life } = host
  world.agenda.add(world.now + minDownMs + world.random.int(2_500 - minDownMs), () => {
    if (!host.gone && !host.member.off && host.life === life) boot(world, host)
  })
}
