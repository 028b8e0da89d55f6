// This node's access to each group's ledger (group-ledger.ts), and the local ledger that a host uses when it cannot
// reach its voters. ledger.ts puts both behind one object. This folder stores and orders decisions; daemon/rollout acts
// on them. The rules for granting a permit are in the top-level rollout/ledger.

export { refusalError } from './client/refusal-error.ts'
export type { GroupLedgers } from './group-ledgers.ts'
export { createLedger, type Ledger } from './ledger.ts'
export type { EffectiveLedger, FollowedLedger } from './local/local.ts'
export { ledgersAhead } from './local/local.ts'
export { groupRulesOf } from './members.ts'
export { orderAccepted, planRefused } from './plans/audit-entries.ts'
export { assertPerApp, mayConvert } from './plans/conversion.ts'
export { createPlans, type Plans } from './plans/plans.ts'
export type { Recoveries } from './recovery/recovery.ts'
export type { VoterReport } from './voter/report.ts'
