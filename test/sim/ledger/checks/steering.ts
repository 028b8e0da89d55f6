import type { NodeId, Order, Statement } from '../../../../protocol/index.ts'
import { apply, type LedgerAction, type LedgerValue } from '../../../../rollout/index.ts'
import type { SteeringCheck, World } from '../types.ts'
import { appOf, hasApps, isSet, type Rollout, rolloutOf, rolloutsOf } from './read.ts'

// Checks each ledger change against the simulator's ground truth. To stay independent of the code under test, these
// checks call it only to split batches of actions.

/**
 * The rollout phases that may follow each operator order. An order can have several possible phases, because the write
 * that applies the order may also advance or finish the rollout.
 */
const RESULTS: Record<Order['verb'], readonly string[] | undefined> = {
  pause: ['paused'],
  abort: ['aborted'],
  undo: ['reversing', 'rolled-back'],
  resume: ['canary', 'rolling', 'soaking', 'reversing', 'done', 'rolled-back'],
  promote: ['canary', 'rolling', 'soaking', 'paused', 'done'],
  'write-off': undefined,
  readmit: undefined,
}

/**
 * Tags the compromised member's actions. They cannot be tracked by object identity, because voters copy each action.
 */
const ASKED = Symbol('asked')
interface Asked {
  readonly action: LedgerAction
  /** The hosts that were down, or unreachable from at least one other host, when the action was proposed. */
  readonly absent: readonly NodeId[]
}
const askedOf = (action: LedgerAction & { [ASKED]?: Asked }): Asked | undefined => action[ASKED]

const differ = (a: unknown, b: unknown): boolean => JSON.stringify(a) !== JSON.stringify(b)
const permitsBut = ({ permits }: LedgerValue, node: NodeId | undefined) => permits.filter(held => held.node !== node)

export function createSteeringCheck(world: () => World): SteeringCheck {
  const forged = new WeakSet<LedgerValue>()
  /**
   * Maps each value that a voter stored to its origin: the previous value and the action applied. An entry is removed
   * once the stored value is known to be committed.
   */
  const steps = new Map<LedgerValue, { readonly from: LedgerValue; readonly action: LedgerAction }>()
  const stored = new WeakSet<LedgerValue>()
  const usedOrders = new Set<Statement<Order>>()
  const found = (text: string): void => void world().watch.violations.push(`S2: ${text}`)
  const orderOf = (action: LedgerAction): Statement<Order> | undefined =>
    'order' in action ? world().orders.find(({ bytes }) => bytes === action.order) : undefined

  function absentHosts(): NodeId[] {
    const { all, rogue, reaches } = world()
    return [...all, rogue!]
      .filter(({ node, alive }) => !alive || all.some(other => !reaches(node, other.node)))
      .map(({ node }) => node)
  }

  function offenceOf(from: LedgerValue, to: LedgerValue, action: LedgerAction): string | undefined {
    if (differ([from.voters, from.successors], [to.voters, to.successors])) return 'changed the voters'
    const { action: asked, absent } = askedOf(action)!
    if (action.type === 'grant' && hasApps(from) && action.cap !== world().schedule.cap) return 'chose the cap'
    // Any member may submit a signed plan.
    if (action.type === 'start' && asked.type === 'start')
      return action.convert === asked.convert ? 'converted the ledger' : undefined
    const order = orderOf(action)?.body
    if (order === undefined) return offenceWithoutOrder(from, to, absent)
    const isObeyed = (before: Rollout): boolean => {
      const after = rolloutOf(to, before.layer)!
      if (before.generation !== order.generation) return !differ(before, after)
      return RESULTS[order.verb]!.includes(after.phase) && (order.verb !== 'resume' || before.phase === 'paused')
    }
    const fenced = order.node === undefined ? from.fenced : [...from.fenced, order.node]
    const isAsOrdered =
      (order.verb === 'write-off' || rolloutsOf(from).every(isObeyed)) &&
      !differ(to.fenced, fenced) &&
      !differ(to.permits, permitsBut(from, order.node))
    return isAsOrdered ? undefined : `used an order to ${order.verb} for something else`
  }

  function offenceWithoutOrder(from: LedgerValue, to: LedgerValue, absent: readonly NodeId[]): string | undefined {
    const { node } = world().rogue!
    if (differ(permitsBut(from, node), permitsBut(to, node))) return "changed another host's permit"
    if (differ(from.fenced, to.fenced)) return 'wrote off a host'
    const seatsOf = ({ permits }: LedgerValue) => permits.flatMap(held => (held.node === node ? (held.seat ?? []) : []))
    const own = [node, ...seatsOf(from), ...absent]
    const touched: NodeId[] = []
    for (const before of rolloutsOf(from)) {
      const after = rolloutOf(to, before.layer)!
      if (differ(before.writtenOff, after.writtenOff)) return 'skipped a host'
      const hasChanged = (index: number): boolean =>
        isSet(before.ok, index) !== isSet(after.ok, index) || isSet(before.failed, index) !== isSet(after.failed, index)
      touched.push(
        ...world()
          .plan(before.plan)!
          .body.roster.filter((_, index) => hasChanged(index)),
      )
      // Like any host, the compromised member may end a stage by finishing its own update, or pause or reverse the
      // rollout by failing that update. By taking its turn, it also resumes a rollout that has stalled.
      const resumes = appOf(from, before.layer)?.reason.code === 'stalled' && after.phase === before.resumeTo
      const stops = after.phase !== before.phase && !resumes && ['paused', 'reversing', 'aborted'].includes(after.phase)
      if (stops && (after.phase === 'aborted' || !differ(before.failed, after.failed))) return 'stopped the rollout'
    }
    if ([...touched, ...seatsOf(to)].some(other => !own.includes(other))) return 'acted for a host that is alive'
    return touched.length === 0 && !differ(from.permits, to.permits)
      ? 'changed something that is not its own'
      : undefined
  }

  return {
    forged(value) {
      forged.add(value)
      return value
    },
    proposedForRogue(action) {
      if (action.type === 'assign') found('a voter proposed to move replicas for the rogue')
      return { ...action, [ASKED]: { action, absent: absentHosts() } }
    },
    stored({ first, value }, request) {
      if (world().rogue === undefined) return
      if (forged.has(first) || forged.has(value)) return found('a voter stored a value that the rogue made up')
      if (request?.type !== 'accept' || request.change === null || stored.has(value)) return
      stored.add(value)
      const actions = request.change.action.type === 'batch' ? request.change.action.actions : [request.change.action]
      let { from } = request.change
      for (const [at, action] of actions.entries()) {
        const to = at === actions.length - 1 ? value : (apply(from, action, world().plan) as LedgerValue)
        steps.set(to, { from, action })
        const offence = askedOf(action) ? offenceOf(from, to, action) : undefined
        if (offence !== undefined) found(`the rogue ${offence} (${action.type})`)
        from = to
      }
    },
    believed(value, as) {
      if (!forged.has(value)) return
      if (as === 'committed') return found('a host cached a value that the rogue made up')
      // A forged value is harmless if it lists the real voters, or a new voter set that is not yet known to be
      // committed.
      const isTrue = ({ memory }: World['all'][number]): boolean =>
        (memory?.first.epoch === value.epoch && !differ(memory.first.voters, value.voters)) ||
        (memory?.first.epoch === value.epoch - 1 && !differ(memory.value.successors, value.voters))
      const newest = world().watch.newest()
      const isNewest = newest.epoch === value.epoch && !differ(newest.voters, value.voters)
      if (!isNewest && !world().all.some(isTrue)) found('a host believes in voters that the rogue named')
    },
    committed(newest) {
      // Walk back through the value's ancestors, because committing a value commits them too.
      for (let value = newest, step = steps.get(value); step !== undefined; step = steps.get(value)) {
        steps.delete(value)
        if (askedOf(step.action)) world().tally['rogue-committed'] += 1
        const order = orderOf(step.action)
        if (order !== undefined && usedOrders.has(order)) found(`an order to ${order.body.verb} took effect twice`)
        if (order !== undefined) usedOrders.add(order)
        value = step.from
      }
    },
  }
}
