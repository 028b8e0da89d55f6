// Rollouts and their ledgers: composing, signing, steering and following a plan. This index has the commands that sign,
// and is loaded on demand. status.ts and what it imports load with every command, so they may use no schema or codec.
export { approve } from './approve.ts'
export { ledgerRecover } from './ledger/recover.ts'
export { orders } from './order.ts'
export { rolloutStart } from './start.ts'
export { undo } from './undo.ts'
