import { FleetError, toFleetError } from '../errors.ts'
import type { Millis } from '../ids.ts'
import { open, type Statement, type StatementKind } from '../statement.ts'
import { COPIES_ORDER, type CopiesOrder } from '../statements/copies.ts'
import { MARK_ORDER, type MarkOrder } from '../statements/mark.ts'
import { RECOVERY, type Recovery } from '../statements/recovery.ts'
import { ORDER, type Order, PLAN, type Plan } from '../statements/rollout.ts'
import { type Authority, approvalsMissing, mayOrderCopies } from './authority.ts'
import { assertNotFromTheFuture, assertOperator, isOperators, wasEverOperator } from './checks.ts'
import { covers, grantsOf } from './grants.ts'

/** Opens what an operator of the current policy has signed. */
function openOperators<T>(kind: StatementKind<T>, authority: Authority, bytes: Uint8Array): Statement<T> {
  const statement = open(kind, authority.fleet, bytes)
  assertOperator(authority, statement)
  return statement
}

/**
 * Opens a plan: the signatures of as many operators as the current policy demands, or of a deployer of its app. Whether its time is over is checked where a step is
 * about to be taken. Throws `unauthorized`, and says which signatures are missing.
 */
export function openPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> {
  const plan = open(PLAN, authority.fleet, bytes)
  const lacking = approvalsMissing(authority, plan)
  if (lacking > 0) {
    if (!isOperators(authority, plan) && grantsOf(authority.policy, plan.signers).length > 0)
      throw notGranted(`deploy ${plan.body.layer} to group ${plan.body.group}`)
    assertOperator(authority, plan)
    const { threshold, version } = authority.policy
    throw new FleetError(
      'unauthorized',
      `plan ${plan.body.generation} for group ${plan.body.group} has ${threshold - lacking} of the ${threshold} operators' signatures that policy ${version} demands; have others sign it too: fleetctl rollout approve FILE`,
    )
  }
  return plan
}

/**
 * Opens a plan that has begun: it had the signatures that a policy of its time demanded. That the fleet has other operators now does not take away
 * what its ledger goes by. Nothing may be begun by it: for that there is `openPlan`.
 */
export function openKeptPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> {
  const plan = open(PLAN, authority.fleet, bytes)
  if (!authority.chain.some(({ body }) => approvalsMissing({ policy: body }, plan) === 0))
    throw new FleetError(
      'unauthorized',
      `${plan.domain}: no policy that this fleet ever had lets its signers sign a plan`,
    )
  return plan
}

/** Opens a plan that somebody sends: one that may be begun, or that a ledger goes by as far as is known here. Throws as `openPlan` does. */
export function openSentPlan(
  authority: Authority,
  bytes: Uint8Array,
  isGoneBy: (plan: Statement<Plan>) => boolean,
): Statement<Plan> {
  try {
    return openPlan(authority, bytes)
  } catch (error) {
    if (toFleetError(error).code !== 'unauthorized') throw error
    const plan = keptPlan(authority, bytes)
    if (plan !== undefined && isGoneBy(plan)) return plan
    throw error
  }
}

function keptPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> | undefined {
  try {
    return openKeptPlan(authority, bytes)
  } catch {
    return undefined
  }
}

/** Opens an operator's word on what a node runs. Whether it comes in time, and for the first time, is for that node to see. */
export function openMarkOrder(authority: Authority, bytes: Uint8Array, now: Millis): Statement<MarkOrder> {
  const order = openOperators(MARK_ORDER, authority, bytes)
  assertNotFromTheFuture(order, now)
  return order
}

/** Opens a recovery: an operator's signature. */
export const openRecovery = (authority: Authority, bytes: Uint8Array): Statement<Recovery> =>
  openOperators(RECOVERY, authority, bytes)

/** Opens a recovery that this node took before and kept: whoever signed it was an operator then. */
export function openKeptRecovery(authority: Authority, bytes: Uint8Array): Statement<Recovery> {
  const recovery = open(RECOVERY, authority.fleet, bytes)
  if (!wasEverOperator(authority, recovery))
    throw new FleetError('unauthorized', `${recovery.domain}: not signed by an operator that this fleet ever had`)
  return recovery
}

/** Opens an order of an operator, or of a deployer of its group. For the latter `assertMayOrder` has to pass too. */
export function openOrder(authority: Authority, bytes: Uint8Array): Statement<Order> {
  const order = open(ORDER, authority.fleet, bytes)
  const { verb, group } = order.body
  const grants = isOperators(authority, order) ? [] : grantsOf(authority.policy, order.signers)
  if (grants.length === 0) assertOperator(authority, order)
  else if (verb === 'write-off') throw notGranted('write off a host')
  else if (!grants.some(grant => covers(grant, { group }))) throw notGranted(`${verb} a rollout of group ${group}`)
  return order
}

/** Throws `unauthorized` for a deployer's order unless `layer`, which its generation is for, is one of its apps. */
export function assertMayOrder(authority: Authority, order: Statement<Order>, layer: string | undefined): void {
  if (isOperators(authority, order)) return
  const { verb, group, generation } = order.body
  const grants = grantsOf(authority.policy, order.signers)
  if (layer === undefined || !grants.some(grant => covers(grant, { layer, group })))
    throw notGranted(`${verb} generation ${generation} of group ${group}, which is of another app`)
}

const notGranted = (what: string): FleetError =>
  new FleetError('unauthorized', `this deployer key may not ${what}; see "fleetctl policy show", or ask an operator`)

/** Opens the word on how many members keep an image: an operator's or a publisher's signature. */
export function openCopiesOrder(authority: Authority, bytes: Uint8Array): Statement<CopiesOrder> {
  const order = open(COPIES_ORDER, authority.fleet, bytes)
  if (!mayOrderCopies(authority, order))
    throw new FleetError('unauthorized', `${order.domain}: signed by no operator and no publisher of this fleet`)
  return order
}
