// Decides when and on which host an app's pre-deploy command and scheduled jobs run. The ledger grants each run once.
export {
  createJobScheduler,
  type JobEffect,
  type JobInput,
  type JobScheduler,
  type LocalRun,
} from './machine.ts'
export { missedTimes } from './missed.ts'
export { type JobHost, MAX_LATE_MS, scheduleText } from './next-claim.ts'
