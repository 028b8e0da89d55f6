import { hasSucceeded, type Plan, PRE_DEPLOY } from '../../../protocol/index.ts'
import type { App, Job, JobRun } from '../state/state.ts'

// Read-only queries on the runs of an app's jobs. The code that updates runs is in jobs.ts.

type WithJobs = Pick<App, 'jobs' | 'generation'>

export const jobOf = ({ jobs }: Pick<App, 'jobs'>, name: string): Job | undefined =>
  jobs?.find(job => job.name === name)

/** Finds the run that a claim made. A manual run may have the same `due` as a scheduled one. */
export const runOf = (
  app: Pick<App, 'jobs'>,
  { job, due, id, node }: Pick<JobRun, 'due' | 'id' | 'node'> & { readonly job: string },
): JobRun | undefined => jobOf(app, job)?.runs.find(run => run.due === due && run.id === id && run.node === node)

/** Returns the job's run in progress, if any. Only the newest run can be in progress. */
export const openRunOf = ({ runs }: Job): JobRun | undefined => (runs.at(-1)?.end === null ? runs.at(-1) : undefined)

/** The run of the pre-deploy command for the app's current rollout. */
export const preDeployOf = (app: WithJobs): JobRun | undefined =>
  jobOf(app, PRE_DEPLOY)?.runs.find(({ due }) => due === app.generation)

export const isPreDeploying = (app: WithJobs): boolean => preDeployOf(app)?.end === null

/** Whether the current plan has a pre-deploy command that has not succeeded yet, so that no host may update. */
export function awaitsPreDeploy(app: WithJobs, plan: Plan): boolean {
  const end = plan.preDeploy === true ? (preDeployOf(app)?.end ?? null) : undefined
  return end === null || (end !== undefined && !hasSucceeded(end))
}
