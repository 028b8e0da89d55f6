import { type Digest, ERA, type NodeId, type Plan, type Statement, unknownFeatures } from '../../../protocol/index.ts'
import { capabilitiesOfLedger, formatOf } from '../formats.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { readmit, refuseIfSuperseded } from '../rules/readmit.ts'
import { refuse } from '../rules/refusal.ts'
import {
  type ActionOf,
  type LedgerAction,
  type LedgerValue,
  type PlanLookup,
  plansStartedBy,
  type Refusal,
} from '../state/value.ts'

/**
 * The ledger's reducer, a pure and total function. A proposer runs it to compute the next value, and every voter runs
 * it again before accepting, so no voter stores an illegal transition. `plans` must contain every plan that
 * `plansNeeded` lists.
 */
export function apply(value: LedgerValue, action: LedgerAction, plans: PlanLookup): LedgerValue | Refusal {
  const refusal = refuseInAnyFormat(value, action)
  if (refusal !== undefined) return refusal
  if (action.type === 'reconfigure') return reconfigure(value, action)
  if (action.type === 'close-epoch') return closeEpoch(value, action.of)
  if (action.type === 'readmit') return readmit(value, action)
  return formatOf(value).apply(value, action, plans)
}

/** Returns the action to commit next. If that has another type than `action`, the caller must commit `action` after it. */
export function firstStep(value: LedgerValue, action: LedgerAction, plans: PlanLookup): LedgerAction {
  if (action.type === 'reconfigure' || action.type === 'close-epoch' || action.type === 'readmit') return action
  return refuseInAnyFormat(value, action) === undefined ? formatOf(value).firstStep(value, action, plans) : action
}

/** Returns the ids of the plans needed to apply an action, excluding a plan embedded in the action. */
export function plansNeeded(value: LedgerValue, action: LedgerAction): Digest[] {
  if (plansStartedBy(action).length > 0) return []
  return formatOf(value)
    .plansFor(value, action)
    .filter(id => id !== null)
}

/** Rules that depend on the policy and the member list, which the pure reducer cannot read. */
export interface GroupRules {
  /** The policy's limit on how many hosts of the group may hold permits, if it sets one. */
  cap(group: string): number | undefined
  /** Whether a plan for this layer may convert a single-rollout ledger to the per-app format. */
  mayConvert(value: LedgerValue, layer: Plan['layer']): boolean
}

/**
 * Sets the fields that the proposing voter decides, overriding the requester's values: `cap`, the limit on hosts with
 * permits, and `convert`, which upgrades the ledger to the per-app format.
 */
export function withRules(
  value: LedgerValue,
  action: LedgerAction,
  rules: GroupRules | undefined,
  plans: PlanLookup,
): LedgerAction {
  if (action.type === 'grant') {
    const { cap: asked, ...rest } = action
    const cap = capabilitiesOfLedger(value).capsGroup ? rules?.cap(value.group) : undefined
    return cap === asked ? action : cap === undefined ? rest : { ...rest, cap }
  }
  if (action.type !== 'start' && action.type !== 'start-stack') return action
  const { convert: _, ...rest } = action
  const convert = formatOf(value).conversion(value, plans)
  const mayConvert = ({ body }: Statement<Plan>): boolean => rules?.mayConvert(value, body.layer) === true
  return convert !== undefined && plansStartedBy(action).every(mayConvert) ? { ...rest, convert } : rest
}

/** Returns the action that hands the ledger to voters that were chosen by this value. */
export const changeOfVoters = (
  { epoch, requires }: LedgerValue,
  voters: readonly NodeId[],
): ActionOf<'reconfigure'> => ({
  type: 'reconfigure',
  voters,
  of: epoch,
  ...(requires && { features: requires }),
})

function refuseInAnyFormat(value: LedgerValue, action: LedgerAction): Refusal | undefined {
  if (value.successors !== null)
    return refuse('closed', `the ledger is moving to a new epoch, and epoch ${value.epoch} accepts no more writes`)
  // Unknown fields alone cause no refusal, and are preserved.
  const unknown = unknownFeatures(value.requires ?? [])
  if (unknown.length > 0)
    return refuse('phase', `the ledger uses features of a newer fleetd (${unknown.join(', ')}); upgrade this daemon`)
  if (action.type === 'start' && action.plan.body.stack !== undefined)
    return refuse('conflict', `plan ${action.plan.body.generation} can start only with the rest of its stack deploy`)
  return action.type === 'write-off' ? refuseIfSuperseded(value, action) : undefined
}

function reconfigure(
  value: LedgerValue,
  { voters, of, features = [] }: Extract<LedgerAction, { type: 'reconfigure' }>,
): LedgerValue | Refusal {
  // Refuse a list of voters that was chosen in an earlier epoch: one of them may have left the fleet since.
  if (of !== undefined && of !== value.epoch)
    return refuse(
      'stale',
      `the voter change is out of date: it was requested in epoch ${of}, but the ledger is in epoch ${value.epoch}`,
    )
  // Voters that lack a required feature could never change the ledger again.
  const unchecked = (value.requires ?? []).filter(name => !features.includes(name))
  if (unchecked.length > 0)
    return refuse(
      'stale',
      `the voter change is out of date: it was requested before the ledger required ${unchecked.join(', ')}`,
    )
  if (voters.length % 2 === 0 || voters.length > 7)
    return refuse('phase', `a ledger must have 1, 3, 5 or 7 voters, not ${voters.length}`)
  if (new Set(voters).size !== voters.length) return refuse('phase', 'a voter is named twice in the list of new voters')
  // Refuse a new voter that was declared permanently lost after this change was requested. With too many dead voters,
  // the next epoch could never reach a quorum.
  if (voters.some(voter => isWrittenOff(value, voter)))
    return refuse('fenced', 'one of the proposed voters was written off as permanently lost')
  if (voters.length === value.voters.length && voters.every(voter => value.voters.includes(voter)))
    return refuse('unchanged', 'the ledger already has these voters')
  return { ...value, successors: voters, version: value.version + 1 }
}

function closeEpoch(value: LedgerValue, epoch: number): LedgerValue | Refusal {
  if (epoch !== value.epoch)
    return refuse(
      'stale',
      `cannot start a new ledger epoch: the request is out of date (the ledger is in epoch ${value.epoch}, not ${epoch})`,
    )
  // Any member can ask to close an epoch, which uses up an epoch number. Reserve the upper half of the epoch numbers
  // (see `ERA`) for changes of voters, so that such requests cannot use them all up.
  if (epoch % ERA >= ERA / 2)
    return refuse(
      'phase',
      'cannot start a new ledger epoch: the remaining epoch numbers are reserved for voter changes',
    )
  return { ...value, successors: value.voters, version: value.version + 1 }
}

/** Returns the initial value of the epoch that follows `closed`. */
export function successor(closed: LedgerValue): LedgerValue {
  if (closed.successors === null)
    throw new RangeError(
      `internal error: cannot change the voters after epoch ${closed.epoch}: the ledger of group ${closed.group} names no new voters`,
    )
  return {
    ...closed,
    version: closed.version + 1,
    epoch: closed.epoch + 1,
    voters: closed.successors,
    successors: null,
  }
}
