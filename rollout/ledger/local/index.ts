// A node's local ledgers, for plans with `coordination: local`, and their reconciliation with the group's ledger.
export * from './ledger.ts'
export { followedLedgers, type LocalView, localKeyOf, plansToDismiss } from './precedence.ts'
export { type ReconcileInput, type ReconcileStep, reconcileSteps, refusalOf } from './reconcile.ts'
export { singleNodePlan } from './single-node-plan.ts'
export { decodeLocal, emptyLocalState, encodeLocal, type LocalState, localLedgerOf, withLocalLedger } from './state.ts'
