// A node's local ledger, for plans with `coordination: local`, and its reconciliation with the group's ledger.
export {
  applyLocally,
  decodeLocal,
  encodeLocal,
  inForce,
  isLocalToken,
  type LocalLedger,
  localGenesis,
} from './ledger.ts'
export { partOf } from './part.ts'
export { type Course, nextCourse, refusalOf, type Situation } from './reconcile.ts'
