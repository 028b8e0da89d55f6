// Runs the pre-deploy commands, scheduled jobs and one-off commands of this host's apps. The top-level rollout/jobs
// decides when a job runs, and the driver's tasks run all three.
export { createJobs, type Jobs } from './jobs.ts'
export { createOneOffs, type OneOffs } from './one-offs.ts'
export { jobLogsOf, jobViews, runView } from './views.ts'
