// Deploys a Compose project as a stack, and operates on a stack's apps together. Each service goes through the code of
// a single app's deploy. The ledger orders the rollouts and reverts them, so fleetctl only reports on those.

export { deploy } from './deploy.ts'
export { rollback, undeploy } from './operate.ts'
export { start, stop } from './stop.ts'
