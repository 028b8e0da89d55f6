// Decides when and on which host an app's pre-deploy command and scheduled jobs run. The ledger grants each run once.
export * from './machine.ts'
export { missedTimes } from './missed.ts'
export type { JobHost } from './next-claim.ts'
