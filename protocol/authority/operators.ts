import { FleetError, toFleetError } from '../errors.ts'
import type { Millis } from '../identity/ids.ts'
import { COPIES_ORDER, type CopiesOrder } from '../statements/copies.ts'
import { NODE_ORDER, type NodeOrder } from '../statements/node-order.ts'
import { RECOVERY, type Recovery } from '../statements/recovery.ts'
import { isNodeVerb, ORDER, type Order, PLAN, type Plan } from '../statements/rollout.ts'
import { open, type Statement, type StatementKind } from '../statements/statement.ts'
import { approvalsMissing, mayOrderCopies } from './authority.ts'
import { assertNotFromTheFuture, assertOperator, isSignedByOperator, wasEverOperator } from './checks.ts'
import { covers, grantsOf } from './grants.ts'
import { openOrReuse } from './last-opened.ts'
import type { Authority } from './types.ts'

/** Verifies a statement that a current operator must have signed. */
function openOperatorStatement<T>(kind: StatementKind<T>, authority: Authority, bytes: Uint8Array): Statement<T> {
  const statement = open(kind, authority.fleet, bytes)
  assertOperator(authority, statement)
  return statement
}

/**
 * Verifies that a plan is signed by as many operators as the current policy requires, or by a deployer. Throws
 * `unauthorized` with the number of missing signatures. Expiry is checked later, before each rollout step.
 */
export function openPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> {
  const plan = openOrReuse(PLAN, authority.fleet, bytes)
  const lacking = approvalsMissing(authority, plan)
  if (lacking > 0) {
    if (!isSignedByOperator(authority, plan) && grantsOf(authority.policy, plan.signers).length > 0)
      throw notGranted(`deploy ${plan.body.layer} to group ${plan.body.group}`)
    assertOperator(authority, plan)
    const { threshold, version } = authority.policy
    throw new FleetError(
      'unauthorized',
      `plan ${plan.body.generation} for group ${plan.body.group} has ${threshold - lacking} of the ${threshold} operators' signatures that policy ${version} requires; collect the rest with: fleetctl rollout approve FILE`,
    )
  }
  return plan
}

/**
 * Verifies an already started plan against any policy in the chain, so that a change of operators does not break a
 * running ledger. Use `openPlan` for a plan that is about to start.
 */
export function openStoredPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> {
  const plan = openOrReuse(PLAN, authority.fleet, bytes)
  if (!authority.chain.some(({ body }) => approvalsMissing({ policy: body }, plan) === 0))
    throw new FleetError(
      'unauthorized',
      `${plan.domain}: its signers were not authorized by any current or former policy of this fleet`,
    )
  return plan
}

/**
 * Verifies that the current policy authorizes the signers of a plan from a peer. If a known ledger refers to the plan,
 * signers from an earlier policy are accepted too. Throws the same errors as `openPlan`.
 */
export function openSentPlan(
  authority: Authority,
  bytes: Uint8Array,
  isInLedger: (plan: Statement<Plan>) => boolean,
): Statement<Plan> {
  try {
    return openPlan(authority, bytes)
  } catch (error) {
    if (toFleetError(error).code !== 'unauthorized') throw error
    const plan = tryOpenStoredPlan(authority, bytes)
    if (plan !== undefined && isInLedger(plan)) return plan
    throw error
  }
}

function tryOpenStoredPlan(authority: Authority, bytes: Uint8Array): Statement<Plan> | undefined {
  try {
    return openStoredPlan(authority, bytes)
  } catch {
    return undefined
  }
}

/** Verifies an operator's order to one node. Checking for expiry and replay is left to the target node. */
export function openNodeOrder(authority: Authority, bytes: Uint8Array, now: Millis): Statement<NodeOrder> {
  const order = openOperatorStatement(NODE_ORDER, authority, bytes)
  assertNotFromTheFuture(order, now)
  return order
}

/** Verifies a recovery, which a current operator must have signed. */
export const openRecovery = (authority: Authority, bytes: Uint8Array): Statement<Recovery> =>
  openOperatorStatement(RECOVERY, authority, bytes)

/** Reloads a recovery from this node's disk. Its signer may be a former operator. */
export function openStoredRecovery(authority: Authority, bytes: Uint8Array): Statement<Recovery> {
  const recovery = open(RECOVERY, authority.fleet, bytes)
  if (!wasEverOperator(authority, recovery))
    throw new FleetError(
      'unauthorized',
      `${recovery.domain}: not signed by any current or former operator of this fleet`,
    )
  return recovery
}

/**
 * Verifies an order signed by an operator, or by a deployer with a grant for the order's group. A deployer's order must
 * also pass `assertMayOrder`.
 */
export function openOrder(authority: Authority, bytes: Uint8Array): Statement<Order> {
  const order = open(ORDER, authority.fleet, bytes)
  const { verb, group } = order.body
  const grants = isSignedByOperator(authority, order) ? [] : grantsOf(authority.policy, order.signers)
  if (grants.length === 0) assertOperator(authority, order)
  else if (isNodeVerb(verb)) throw notGranted(`${verb.replace('-', ' ')} a host`)
  else if (!grants.some(grant => covers(grant, { group }))) throw notGranted(`${verb} a rollout of group ${group}`)
  return order
}

/**
 * Throws `unauthorized` if a deployer signed the order but has no grant for `layer`, the app that the order affects.
 */
export function assertMayOrder(authority: Authority, order: Statement<Order>, layer: string | undefined): void {
  if (isSignedByOperator(authority, order)) return
  const { verb, group, generation } = order.body
  const grants = grantsOf(authority.policy, order.signers)
  if (layer === undefined || !grants.some(grant => covers(grant, { layer, group })))
    throw notGranted(`${verb} generation ${generation} of group ${group}, which belongs to another app`)
}

const notGranted = (what: string): FleetError =>
  new FleetError('unauthorized', `this deployer key may not ${what}; see "fleetctl policy show", or ask an operator`)

/** Verifies an order that sets an image's replica count, signed by an operator or a publisher. */
export function openCopiesOrder(authority: Authority, bytes: Uint8Array): Statement<CopiesOrder> {
  const order = open(COPIES_ORDER, authority.fleet, bytes)
  if (!mayOrderCopies(authority, order))
    throw new FleetError('unauthorized', `${order.domain}: not signed by an operator or a publisher of this fleet`)
  return order
}
