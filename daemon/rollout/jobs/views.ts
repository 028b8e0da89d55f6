import {
  type JobRunView,
  type JobView,
  type Millis,
  type NodeId,
  nextTime,
  PRE_DEPLOY,
  type RunSettings,
} from '../../../protocol/index.ts'
import { type AppState, isStopped, type JobRun, jobOf, missedTimes } from '../../../rollout/index.ts'

type NameOf = (node: NodeId) => string

export const runView = ({ node, since, end }: JobRun, nameOf: NameOf): JobRunView => ({
  node,
  name: nameOf(node),
  since,
  end: end && { outcome: end.outcome, code: end.code, at: end.at },
})

/** Lists the jobs of the release that an app should be running, plus any other jobs still recorded in the ledger. */
export function jobViews(app: AppState, jobs: RunSettings['jobs'] = {}, nameOf: NameOf, now: Millis): JobView[] {
  const names = [...new Set([...Object.keys(jobs), ...(app.jobs ?? []).map(({ name }) => name)])].sort()
  const releaseOf = (generation: number): string | undefined =>
    app.history.find(past => past.generation === generation)?.version
  const causeOf = (job: string, { due, manual }: JobRun): Partial<JobView['runs'][number]> => {
    if (job === PRE_DEPLOY) return { generation: due, release: releaseOf(due) }
    return manual ? { manual } : { scheduled: due as Millis }
  }
  return names.map(job => {
    const settings = Object.hasOwn(jobs, job) ? jobs[job] : undefined
    const runs = (jobOf(app, job)?.runs ?? []).map(run => ({
      ...runView(run, nameOf),
      ...causeOf(job, run),
    }))
    if (settings === undefined) return { job, schedule: null, runs, missed: [] }
    const next = isStopped(app) ? undefined : nextTime(settings, now)
    const schedule = { cron: settings.schedule, timezone: settings.timezone, next: next ?? null }
    return { job, schedule, runs, missed: missedTimes(app, job, settings, now) }
  })
}

/** Lists the host and job name of each run recorded in the ledger. A run's output is stored on that host. */
export const jobLogsOf = ({ jobs = [] }: AppState): { node: NodeId; job: string }[] =>
  jobs.flatMap(({ name: job, runs }) => [...new Set(runs.map(({ node }) => node))].map(node => ({ node, job })))
