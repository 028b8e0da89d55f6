// Validates a signed plan against the policy, the membership and the ledger before it starts.
export { type Objection, objectionTo, overPolicy, type Surroundings } from './validate.ts'
