import type { Blocked, NodeId, Plan } from '../../protocol/index.ts'
import {
  awaited,
  budgetOutsideRollout,
  isHostPermit,
  isOver,
  type LedgerValue,
  overBudget,
  type Permit,
  type UnavailableMember,
} from '../../rollout/index.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'

/** How many hosts a message names, and how many the API lists. */
const MAX_NAMED = 3
const MAX_LISTED = 64

export type BlockerLookup = Pick<MemberDirectory, 'all' | 'find' | 'down'>
type Blocker = Blocked['hosts'][number]

const notServing = (members: BlockerLookup, { group, fenced }: LedgerValue, _layer: string): UnavailableMember[] =>
  members.down(group).filter(({ node }) => !fenced.includes(node))

function isLive(members: BlockerLookup, node: NodeId): boolean {
  const status = members.find(node)?.status
  return status === 'alive' || status === 'suspect'
}

/** Whether a permit will be released without an operator's help. */
const isBusy = (members: BlockerLookup, permit: Permit): boolean =>
  !isHostPermit(permit) && isLive(members, permit.node)

/** The hosts that keep an active or paused rollout from moving. Undefined if it has a host that can move. */
export function rolloutBlockers(value: LedgerValue, plan: Plan, members: BlockerLookup): Blocked | undefined {
  const isSoaking = value.phase === 'soaking' || value.resumeTo === 'soaking'
  if (isOver(value.phase) || isSoaking || value.local) return undefined
  if (value.permits.some(permit => isBusy(members, permit))) return undefined
  const unavailable = notServing(members, value, plan.layer)
  const waiting = awaited(value, plan)
  const live = waiting.filter(node => isLive(members, node))
  if (live.length === 0) {
    // The budget is not the obstacle: the remaining hosts are down, or are drained and may not be skipped.
    const drained = value.permits.filter(({ node }) => plan.roster.includes(node)).map(({ node }) => node)
    return describe(
      'the rollout waits for hosts that do not serve',
      waiting.length > 0 ? waiting : drained,
      value,
      members,
    )
  }
  return budgetBlockers({ value, plan, members, unavailable, budget: plan.maxUnavailable }, live)
}

/** The hosts that keep one member from getting a permit for a layer, during a rollout or between rollouts. */
export function memberBlockers(
  value: LedgerValue,
  plan: Plan,
  members: BlockerLookup,
  { node, layer }: { readonly node: NodeId; readonly layer: string },
): Blocked | undefined {
  if (!isOver(value.phase)) return rolloutBlockers(value, plan, members)
  if (value.permits.some(permit => permit.node === node || isBusy(members, permit))) return undefined
  const unavailable = notServing(members, value, layer)
  return budgetBlockers({ value, plan, members, unavailable, budget: budgetOutsideRollout(plan) }, [node])
}

interface BudgetState {
  readonly value: LedgerValue
  readonly plan: Plan
  readonly members: BlockerLookup
  readonly unavailable: readonly UnavailableMember[]
  readonly budget: number
}

/** Undefined if the ledger would give one of `candidates` a permit. */
function budgetBlockers(state: BudgetState, candidates: readonly NodeId[]): Blocked | undefined {
  const { value, plan, members, unavailable, budget } = state
  const down = new Set(unavailable.map(({ node }) => node))
  // A host that does not serve costs nothing more, so only the permits count against it.
  const isFree = (node: NodeId): boolean =>
    overBudget(value, plan, { node, zone: members.find(node)?.zone ?? '', unavailable: [] }, budget) === undefined
  if (candidates.some(node => down.has(node) && isFree(node))) return undefined
  // All serving hosts of a zone get the same answer.
  const byZone = new Map(candidates.map(node => [members.find(node)?.zone ?? '', node]))
  const refusals = [...byZone].map(([zone, node]) => overBudget(value, plan, { node, zone, unavailable }, budget))
  if (refusals.includes(undefined)) return undefined
  const limit = refusals[0]?.refused === 'zone' ? `the limit of ${plan.zones?.cap} per zone` : `the budget of ${budget}`
  const blockers = new Set([...value.permits.map(({ node }) => node), ...down])
  return describe(`${limit} is used up`, [...blockers], value, members)
}

function describe(lead: string, nodes: readonly NodeId[], value: LedgerValue, members: BlockerLookup) {
  if (nodes.length === 0) return undefined
  const hosts = nodes.slice(0, MAX_LISTED).map(node => blockerOf(node, value, members))
  const named = hosts.slice(0, MAX_NAMED).map(({ name, problem, remedy }) => `${name} ${problem} (${remedy})`)
  const more = nodes.length > MAX_NAMED ? ` and ${nodes.length - MAX_NAMED} more` : ''
  return { hosts, message: `${lead}: ${named.join(', ')}${more}` }
}

function blockerOf(node: NodeId, { permits }: LedgerValue, members: BlockerLookup): Blocker {
  const member = members.find(node)
  const name = member?.name ?? node
  // A rebuilt host may bear the name of the one that is gone.
  const reference = members.all().some(other => other.name === name && other.id !== node) ? node : name
  const permit = permits.find(held => held.node === node)
  const writeOff = `fleetctl node write-off ${reference} --reason gone`
  if (!isLive(members, node)) {
    const state = member === undefined ? 'is no longer a member' : member.status === 'left' ? 'has left' : 'is down'
    const problem = permit === undefined ? state : `${state} and holds permit ${permit.token}`
    return {
      node,
      name,
      cause: 'down',
      problem,
      remedy: `bring it back or, if it is permanently gone, run: ${writeOff}`,
    }
  }
  if (permit?.kind === 'drain')
    return { node, name, cause: 'drained', problem: 'is drained', remedy: `run: fleetctl node undrain ${reference}` }
  if (permit !== undefined) {
    const problem = `holds permit ${permit.token} for a reboot`
    return { node, name, cause: 'rebooting', problem, remedy: 'let its update agent finish and release the permit' }
  }
  const remedy = 'repair it; to see which check fails, run: fleetctl status'
  return { node, name, cause: 'unhealthy', problem: 'fails its checks', remedy }
}
