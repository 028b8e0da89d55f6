// Runs the pre-deploy commands, scheduled jobs and one-off commands of this host's apps. The top-level rollout/jobs
// decides when a job runs. The app's driver executes each of these commands as a task.
export { createJobs } from './jobs.ts'
export { createOneOffs, type OneOffs } from './one-offs.ts'
export { jobLogsOf, jobViews } from './views.ts'
