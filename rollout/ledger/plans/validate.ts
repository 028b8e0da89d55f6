import {
  approvalsMissing,
  budgetOf,
  isDeployerPlan,
  type Millis,
  type NodeId,
  type Plan,
  type Policy,
  type Statement,
} from '../../../protocol/index.ts'
import { isOver } from '../rules/stages.ts'
import { phaseOfPlan } from '../state/read.ts'
import type { LedgerValue, PlanLookup } from '../state/value.ts'
import { overDeployerLimits, unlikeDraft } from './deployer-plan.ts'

/** Why a correctly signed plan may not start. */
export interface PlanRejection {
  readonly refused:
    | 'expired' // past its expiry time
    | 'replayed' // already started; a plan can be used only once
    | 'stale' // a later generation has started
    | 'wrong-group' // it names members of another group
    | 'over-budget' // takes more nodes down at once than the policy allows
    | 'unsigned' // the policy has changed and requires other signatures
    | 'not-granted' // signed by a deployer key, but does something that only operators may do
  /** Names the plan's generation, the cause and the remedy. */
  readonly reason: string
}

export interface PlanValidationContext {
  readonly now: Millis
  readonly policy: Policy
  /** All known members, of any group. */
  readonly members: readonly { readonly id: NodeId; readonly name: string; readonly group: string }[]
  /** The last known value of the group's ledger, if any. */
  readonly value: LedgerValue | undefined
  /** Whether `value` was just read from a quorum, and is therefore up to date. */
  readonly isCurrent?: boolean
  /** Looks up the plans that `value` refers to. */
  readonly plans?: PlanLookup
}

/**
 * Returns why a plan must not start, or undefined. A plan that is already active always passes. Signatures are verified
 * earlier by `openPlan`, and conflicts such as another active generation are checked later by the reducer.
 */
export function validatePlan(plan: Statement<Plan>, around: PlanValidationContext): PlanRejection | undefined {
  const { generation, group, notAfter } = plan.body
  const { value, now } = around
  const begun = value && phaseOfPlan(value, plan.id)
  if (begun !== undefined && !isOver(begun)) return undefined
  if (begun !== undefined)
    return {
      refused: 'replayed',
      reason: `plan ${generation} for group ${group} was already started and is ${begun}; a plan can be used only once, so draft a new one`,
    }
  if (value !== undefined && generation <= value.generation)
    return {
      refused: 'stale',
      reason: `generation ${generation} is not newer than generation ${value.generation} of group ${group}; draft the plan again`,
    }
  if (now > notAfter)
    return {
      refused: 'expired',
      reason: `plan ${generation} for group ${group} expired on ${new Date(notAfter).toISOString()}; draft it again`,
    }
  if (approvalsMissing(around, plan) > 0)
    return {
      refused: 'unsigned',
      reason: `plan ${generation} for group ${group} lacks the signatures that policy ${around.policy.version} requires; draft it again`,
    }
  return overPolicy(plan.body, around) ?? overGrant(plan, around)
}

function overGrant(
  plan: Statement<Plan>,
  { policy, members, value, isCurrent, plans = () => undefined }: PlanValidationContext,
): PlanRejection | undefined {
  if (!isDeployerPlan(policy, plan)) return undefined
  const { generation, group } = plan.body
  const ids = members.map(({ id }) => id)
  const what =
    overDeployerLimits(plan.body) ??
    (isCurrent === true && value !== undefined ? unlikeDraft(plan.body, value, ids, plans) : undefined)
  if (what === undefined) return undefined
  return {
    refused: 'not-granted',
    reason: `plan ${generation} for group ${group}: a deployer key may not ${what}; change the plan, or have operators sign it`,
  }
}

/** Checks a plan against the policy and the membership, without the ledger. */
export function overPolicy(
  plan: Plan,
  { policy, members }: Pick<PlanValidationContext, 'policy' | 'members'>,
): PlanRejection | undefined {
  const { generation, group } = plan
  const roster = new Set(plan.roster)
  const stranger = members.find(member => roster.has(member.id) && member.group !== group)
  if (stranger !== undefined)
    return {
      refused: 'wrong-group',
      reason: `plan ${generation} for group ${group} names ${stranger.name}, which is in group ${stranger.group}; a plan can cover only one group`,
    }
  // The budget depends on the whole group's size. This node may not know every member, so use the roster's size as a
  // lower bound.
  const size = Math.max(roster.size, members.filter(member => member.group === group).length)
  const allowed = budgetOf(policy, group, size)
  if (allowed === undefined || plan.maxUnavailable <= allowed) return undefined
  return {
    refused: 'over-budget',
    reason: `plan ${generation} would take ${plan.maxUnavailable} hosts of group ${group} down at once, but policy ${policy.version} allows ${allowed} of the group's ${size} members to be down`,
  }
}
