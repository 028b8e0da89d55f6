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
