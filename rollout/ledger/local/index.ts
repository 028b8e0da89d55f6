// A node's local ledger, for plans with `coordination: local`, and its reconciliation with the group's ledger.
export {
  applyLocally,
  decodeLocal,
  encodeLocal,
  effectiveLedger,
  isLocalToken,
  type LocalLedger,
  localGenesis,
} from './ledger.ts'
export { singleNodePlan } from './part.ts'
export { type ReconcileStep, nextReconcileStep, refusalOf, type ReconcileInput } from './reconcile.ts'
