import { millis, type Order } from '../../../protocol/index.ts'
import type { LedgerAction, LedgerValue } from '../../../rollout/index.ts'
import { hasApps, type Rollout, rolloutsOf } from './checks/read.ts'
import { orderOf, V2 } from './fleet.ts'
import type { World } from './types.ts'

// Builds the messages that the compromised member (the rogue) forges. The rogue knows the newest ledger value and every
// signed order, but holds only its own key.

const VERBS = ['pause', 'resume', 'promote', 'abort', 'undo'] as const

/** Forges a ledger value for the current epoch, or for a later epoch that may list the attacker as a voter. */
export function forge({ random, watch, steering, rogue }: World): LedgerValue {
  const value = watch.newest()
  const lies: object[] = [
    { permits: [] },
    { permits: [], nextToken: 1 },
    hasApps(value) ? { apps: [] } : { phase: 'aborted', resumeTo: null },
    { permits: [], epoch: value.epoch + 1 },
    { epoch: value.epoch + 1 + random.int(3), voters: [rogue!.node] },
    { epoch: value.epoch + 1, voters: [rogue!.node, ...value.voters.slice(1)] },
  ]
  return steering.forged({ ...value, version: value.version + 1 + random.int(50), ...random.pick(lies) })
}

export function rogueAction(world: World): LedgerAction {
  const draw = world.random.pick([
    forItself,
    forItself,
    forOther,
    forOther,
    asVoter,
    converting,
    unsigned,
    altered,
    replayed,
  ])!
  return draw(world)
}

const anyRollout = ({ random, watch }: World): Pick<Rollout, 'layer' | 'generation' | 'plan' | 'wave'> =>
  random.pick(rolloutsOf(watch.newest())) ?? { layer: 'app', generation: 0, plan: null, wave: 0 }

/**
 * Builds a request that starts the newest plan and converts the ledger to the per-app format, with a forged empty list
 * of earlier plans.
 */
function converting(world: World): LedgerAction {
  world.tally['rogue-convert'] += 1
  return { type: 'start', plan: [...world.plans.values()].at(-1)!, convert: [], now: millis(0) }
}

function forItself(world: World): LedgerAction {
  world.tally['rogue-for-itself'] += 1
  const { node } = world.rogue!
  const held = world.watch.newest().permits.find(permit => permit.node === node)
  return held === undefined ? hostAction(world, { node }) : release(world, held)
}

function forOther(world: World): LedgerAction {
  const { random, rogue } = world
  world.tally['rogue-for-other'] += 1
  const held = random.pick(world.watch.newest().permits)
  if (held !== undefined && random.int(2) === 0)
    return release(world, random.int(3) === 0 ? { node: rogue!.node, token: held.token } : held)
  const { node } = random.pick(world.all)!
  return hostAction(world, random.int(2) === 0 ? { node } : { node: rogue!.node, seat: node })
}

function release({ random }: World, { node, token }: Pick<LedgerValue['permits'][number], 'node' | 'token'>) {
  const outcome = random.pick(['ok', 'ok', 'skipped', 'rolledback'] as const)!
  return { type: 'release', node, token, outcome, reason: '', now: millis(0) } as const
}

function hostAction(world: World, who: Pick<LedgerValue['permits'][number], 'node' | 'seat'>): LedgerAction {
  const { random } = world
  const { layer: app, generation, plan } = anyRollout(world)
  const now = millis(0)
  const kind = random.pick([{}, {}, { drain: true }, { reboot: 'x' }, { converge: app }, { failing: true }] as const)
  return random.pick<LedgerAction>([
    {
      type: 'grant',
      ...who,
      zone: 'z',
      unavailable: [],
      app,
      apps: random.pick([undefined, [app]]),
      cap: 99,
      ...kind,
      now,
    } as LedgerAction,
    { type: 'already', ...who, generation, image: world.plan(plan)?.body.image ?? V2, now },
    { type: 'unwell', ...who, generation, reason: '', now },
  ])!
}

function asVoter(world: World): LedgerAction {
  const { random, rogue } = world
  world.tally['rogue-as-voter'] += 1
  const { layer: app, generation } = anyRollout(world)
  const now = millis(2 * world.now)
  return random.pick<LedgerAction>([
    { type: 'reconfigure', voters: [rogue!.node] },
    { type: 'skip', nodes: [random.pick(world.all)!.node], generation, now },
    { type: 'assign', app, placement: null, from: [], to: [rogue!.node] },
    { type: 'stall', reason: '', now },
    { type: 'soaked', now },
  ])!
}

function command(world: World, verb: Order['verb'], proof: object): LedgerAction {
  const { generation, wave } = anyRollout(world)
  const { permits } = world.watch.newest()
  const rest = { reason: '', now: millis(0), ...proof }
  if (verb !== 'write-off' && verb !== 'readmit') return { type: verb, meant: { generation, wave }, ...rest }
  return { type: verb, node: (world.random.pick(permits) ?? world.all[0]!).node, ...rest }
}

/** Builds an order that is unsigned, signed by a non-operator, or signed for another group. */
function unsigned(world: World): LedgerAction {
  const { random } = world
  world.tally['order-unsigned'] += 1
  if (random.int(2) === 0) return command(world, random.pick([...VERBS, 'write-off'] as const)!, {})
  const body = { verb: random.pick(VERBS)!, generation: world.watch.newest().generation, reason: '' }
  const order =
    random.int(2) === 0 ? orderOf({ ...body, group: 'web' }, 0, 'stranger') : orderOf({ ...body, group: 'db' }, 0)
  return command(world, body.verb, { order: order.bytes, signedAt: order.clock })
}

/** Builds an order that reuses a real signature with a different verb, generation, node or signing time. */
function altered(world: World): LedgerAction {
  const { random } = world
  const order = random.pick(world.orders)
  if (order === undefined) return unsigned(world)
  world.tally['order-altered'] += 1
  const verb = random.int(2) === 0 ? order.body.verb : random.pick([...VERBS, 'write-off'] as const)!
  const signedAt = random.pick([order.clock, order.clock + 1_000, undefined])
  return command(world, verb, { order: order.bytes, signedAt, ...(random.int(4) === 0 ? { meant: undefined } : {}) })
}

function replayed(world: World): LedgerAction {
  const order = world.random.pick(world.orders)
  if (order === undefined) return forOther(world)
  world.tally['order-replayed'] += 1
  const { verb, generation, node } = order.body
  const target = verb === 'write-off' ? { node } : { meant: { generation, wave: 99 } }
  return command(world, verb, { order: order.bytes, signedAt: order.clock, ...target })
}
