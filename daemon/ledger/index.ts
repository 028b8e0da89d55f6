// Each group's ledger on this node: the voter, the quorum client, the cache of what was last heard, and the local ledger of a
// host that is away. It stores and orders decisions; daemon/rollout acts on them.

export type { LedgerAccess, Proposal } from './access.ts'
export { createGroups, type Groups } from './cache.ts'
export { createLocal, type HostLedger, type Local } from './local.ts'
export { createOwnLedger } from './local-ledger.ts'
export { createPlans, type Plans } from './plans.ts'
export { assertLost, recoveredAlready, recoveryOf } from './recovery.ts'
export { handOnVotes, tendVoters } from './voters.ts'
