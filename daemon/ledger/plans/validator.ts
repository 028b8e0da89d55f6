import { FleetError, type Plan, type Statement } from '../../../protocol/index.ts'
import { type LedgerValue, type PlanLookup, type PlanRejection, validatePlan } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { createRefusalAuditor } from './audit-entries.ts'

/** Checks plans against the policy, the member list and the trusted clock. */
export interface PlanValidator {
  /**
   * Returns the reason, if any, why the plan must not start. `value` is the group's ledger value, if known. Set
   * `isFresh` if that value has just come from a quorum read.
   */
  check(plan: Statement<Plan>, value: LedgerValue | undefined, isFresh?: boolean): PlanRejection | undefined
  /** Runs `check` without a ledger value on a plan that is about to start. A refusal is logged and audited. */
  checkStart(plan: Statement<Plan>): PlanRejection | undefined
  logRefusal(plan: Statement<Plan>, rejection: PlanRejection): void
  /** Audits the refusal of a plan that came from a peer, once for each plan and reason. */
  auditRefusal(plan: Statement<Plan>, rejection: PlanRejection): void
  /** Audits a plan from a peer that lacks the required operator signatures. */
  auditForged(plan: Uint8Array, reason: FleetError): void
  /** Whether this node may have to run the plan by itself (`coordination: local`). Tag selectors are checked later. */
  runsLocally(plan: Statement<Plan>): boolean
}

export function createPlanValidator(node: NodeContext, plans: PlanLookup): PlanValidator {
  const { network, trust, directory, latest, log } = node
  const audit = createRefusalAuditor(node.audit.note)
  const validator: PlanValidator = {
    check(plan, value, isFresh = false) {
      latest.signed(plan.clock, plan.body.notAfter)
      const rejection = validatePlan(plan, {
        now: latest(),
        policy: trust.demand().policy,
        members: directory.all().filter(({ status }) => status !== 'left'),
        value,
        isCurrent: isFresh,
        plans,
      })
      // Persist the trusted clock, so that the plan stays expired even if this host restarts with its clock set back.
      if (rejection?.refused === 'expired' && validator.runsLocally(plan)) void latest.keep()
      return rejection
    },
    checkStart(plan) {
      const rejection = validator.check(plan, undefined)
      if (rejection !== undefined) {
        validator.logRefusal(plan, rejection)
        validator.auditRefusal(plan, rejection)
      }
      return rejection
    },
    logRefusal: (plan, { refused, reason }) =>
      log.warn(
        { event: 'plan-refused', plan: plan.id, group: plan.body.group, refused, reason },
        `plan refused: ${reason}`,
      ),
    auditRefusal: (plan, { reason }) => audit(plan.bytes, plan, new FleetError('refused', reason)),
    auditForged: (plan, reason) => audit(plan, undefined, reason),
    runsLocally: ({ body }) =>
      body.coordination === 'local' &&
      body.group === node.labels().group &&
      (body.roster.includes(network.self) || (node.labels().class === 'intermittent' && body.select !== undefined)),
  }
  return validator
}
