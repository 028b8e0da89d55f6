// A node's local ledger, for plans with `coordination: local`, and its reconciliation with the group's ledger.
export {
  applyLocally,
  decodeLocal,
  effectiveLedger,
  encodeLocal,
  isLocalToken,
  type LocalLedger,
  localGenesis,
} from './ledger.ts'
export { nextReconcileStep, type ReconcileInput, type ReconcileStep, refusalOf } from './reconcile.ts'
export { singleNodePlan } from './single-node-plan.ts'
