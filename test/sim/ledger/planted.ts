import { millis, type NodeId, type Plan, type StackPart, type Statement } from '../../../protocol/index.ts'
import type { LedgerAction, LedgerValue, Permit } from '../../../rollout/index.ts'
import { rolloutOf, rolloutsOf } from './checks/read.ts'
import type { Broken } from './planted-faults.ts'
import type { Host, Layer, World } from './types.ts'

const PERMIT_TTL = 1_500
const STACK_FAULTS: Partial<Record<Broken, Partial<StackPart>>> = {
  'order-ignored': { after: { healthy: [], started: [] } },
  'never-reverted': { keep: true },
  'data-reverted': { keep: undefined },
}

export const withoutExpired = (value: LedgerValue, now: number): LedgerValue => ({
  ...value,
  permits: value.permits.filter(permit => now - permit.since < PERMIT_TTL),
})

/** Returns the plan to pass to the ledger reducer, altered if the injected bug disables one of the plan's rules. */
export function asJudged({ broken }: World, plan: Statement<Plan>): Statement<Plan> {
  if (broken === 'denied-forgotten') return { ...plan, body: { ...plan.body, force: true } }
  if (broken === 'pre-deploy-ignored') return { ...plan, body: { ...plan.body, preDeploy: undefined } }
  if (broken === 'waves-ignored') return { ...plan, body: { ...plan.body, waves: [] } }
  if (broken === 'limit-ignored') return { ...plan, body: { ...plan.body, maxFailed: 99 } }
  const { stack } = plan.body
  const change = stack && broken && STACK_FAULTS[broken]
  return change ? { ...plan, body: { ...plan.body, stack: { ...stack, ...change } } } : plan
}

export function withJudgedPlans(world: World, action: LedgerAction): LedgerAction {
  if (action.type === 'start-stack') return { ...action, plans: action.plans.map(plan => asJudged(world, plan)) }
  return action.type === 'start' ? { ...action, plan: asJudged(world, action.plan) } : action
}

/** Returns the plan to pass to a host, altered if the injected bug makes hosts ignore part of the plan. */
export function asHeard(world: World, plan: Statement<Plan> | undefined): Statement<Plan> | undefined {
  const { broken } = world
  if (broken === 'pre-deploy-ignored' || broken === 'waves-ignored') return plan && asJudged(world, plan)
  if (broken !== 'expiry-ignored' || plan === undefined) return plan
  return { ...plan, body: { ...plan.body, notAfter: millis(Number.MAX_SAFE_INTEGER) } }
}

export const waitsForOtherApp = ({ broken }: World, { heard }: Host): boolean =>
  broken === 'pause-shared' && heard !== undefined && rolloutsOf(heard).some(({ phase }) => phase === 'paused')

/** Returns the permit that an injected bug lets a host grant itself, or undefined if the host must ask the ledger. */
export function ownPermit(world: World, host: Host, layer: Layer): Permit | undefined {
  const heard = world.broken && host.heard && rolloutOf(host.heard, layer.name)
  if (heard === undefined) return undefined
  const undo = world.broken === 'undo-outside-the-budget' && heard.phase === 'reversing'
  const turn = world.broken === 'turn-by-gossip' && isTurn(world, host, world.plan(heard.plan))
  if (!undo && !turn) return undefined
  return {
    token: 1_000_000 + host.life,
    node: host.node,
    zone: 'z',
    kind: undo ? 'revert' : 'replace',
    generation: heard.generation,
    since: millis(world.now),
  }
}

/**
 * Applies Chef Habitat's rule for rolling updates: a host may update once the nearest live host before it in the roster
 * runs the new image.
 */
function isTurn(world: World, host: Host, plan: Statement<Plan> | undefined): boolean {
  if (plan === undefined) return false
  const { roster, image } = plan.body
  const before = roster.slice(0, roster.indexOf(host.node)).toReversed()
  const previous = before.find(node => believesAlive(world, host, node))
  return previous === undefined || world.hosts.get(previous)!.layers.some(({ current }) => current === image)
}

/** Whether `host` sees the node as alive. A paused or unreachable node counts as dead. */
function believesAlive(world: World, host: Host, node: NodeId): boolean {
  const other = world.hosts.get(node)
  return other?.alive === true && other.pausedUntil <= world.now && world.reaches(node, host.node)
}
