import { millis, type Order } from '../../../protocol/index.ts'
import type { LedgerAction, ProposerOutcome } from '../../../rollout/index.ts'
import { rolloutOf, rolloutsOf } from './checks/read.ts'
import { orderOf } from './fleet.ts'
import { propose } from './proposals.ts'
import type { World } from './types.ts'

// Signs an operator's orders, and sends them to the ledger.

/** Proposes an action through a random host, if that host is up. Voter changes always go through a voter. */
export function at(
  world: World,
  action: LedgerAction,
  done: (outcome: ProposerOutcome) => void = () => undefined,
): void {
  const able = world.all.filter(({ node, first }) => action.type !== 'reconfigure' || first.voters.includes(node))
  const hosts = world.schedule.churn === undefined ? able : able.filter(({ alive }) => alive)
  const host = hosts[world.random.int(hosts.length || 1)]
  if (host?.alive) propose(world, host, action, done)
}

const ORDERS = {
  pause: 'pauses',
  resume: 'resumes',
  undo: 'undoes',
  promote: 'promotes',
  abort: 'aborts',
} as const

export function signed(world: World, body: Pick<Order, 'verb' | 'generation' | 'node'>) {
  const serial = world.orders.filter(earlier => earlier.body.generation === body.generation).length
  const order = orderOf({ group: 'web', reason: '', ...body }, body.verb === 'write-off' ? 0 : serial)
  world.orders.push(order)
  return { reason: '', now: millis(world.now), order: order.bytes, signedAt: order.clock }
}

/** Sends an operator order for the newest rollout of `app`, or of a random app if none is given. */
export function say(world: World, type: keyof typeof ORDERS, app?: string): void {
  const value = world.watch.newest()
  const rollout = app === undefined ? world.random.pick(rolloutsOf(value)) : rolloutOf(value, app)
  const { generation, wave } = rollout ?? { generation: value.generation, wave: 0 }
  world.watch.ordered(type, generation)
  world.tally[ORDERS[type]] += 1
  const meant = world.broken === 'orders-unaddressed' ? undefined : { generation, wave }
  at(world, { type, ...signed(world, { verb: type, generation }), meant })
}
