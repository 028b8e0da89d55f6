// Commands that compose, sign, control and follow rollouts, and manage their ledgers. This index exports those that
// sign, and is loaded on demand. status.ts and its imports load with every command, so they must not import schemas or
// codecs.
export { approve } from './approve.ts'
export { ledgerRecover } from './ledger/recover.ts'
export { orders } from './order.ts'
export { rolloutStart } from './start.ts'
export { undo } from './undo.ts'
