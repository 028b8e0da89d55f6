// Validates a signed plan against the policy, the membership and the ledger before it starts.
export { type PlanRejection, validatePlan, overPolicy, type PlanValidationContext } from './validate.ts'
