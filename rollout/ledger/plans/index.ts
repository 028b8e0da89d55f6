// Validates a signed plan against the policy, the membership and the ledger before it starts.
export { overPolicy, type PlanRejection, validatePlan } from './validate.ts'
