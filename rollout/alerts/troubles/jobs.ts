import {
  describeResult,
  hasSucceeded,
  isReachable,
  type Millis,
  type NodeId,
  nextTime,
  type Schedule,
} from '../../../protocol/index.ts'
import { MAX_LATE_MS } from '../../jobs/next-claim.ts'
import { isGone, isStopped } from '../../ledger/apps/history.ts'
import { jobOf } from '../../ledger/apps/runs.ts'
import type { AppState, JobRun } from '../../ledger/state/value.ts'
import { type GroupFacts, nameIn, type Trouble } from './trouble.ts'

export interface JobProblem {
  readonly job: string
  readonly code: 'job-failed' | 'job-lost' | 'job-missed'
  /** A phrase that follows the job's name. */
  readonly text: string
  readonly remedy: string
  readonly command: string
  readonly run?: JobRun
}

interface JobFacts {
  readonly now: Millis
  find(node: NodeId): { readonly name: string; readonly status: string } | undefined
}

const minuteOf = (at: number): string => `${new Date(at).toISOString().slice(0, 16).replace('T', ' ')} UTC`

/** Finds the scheduled jobs whose last run failed or was lost, or that have not started when they were due. */
export function jobProblems(app: AppState, jobs: Readonly<Record<string, Schedule>>, facts: JobFacts): JobProblem[] {
  if (isGone(app) || isStopped(app)) return []
  return Object.entries(jobs).flatMap(([job, schedule]) => problemOf(app, job, schedule, facts) ?? [])
}

function problemOf(app: AppState, job: string, schedule: Schedule, { now, find }: JobFacts): JobProblem | undefined {
  const runs = jobOf(app, job)?.runs ?? []
  const [last, ended] = [runs.at(-1), runs.findLast(({ end }) => end !== null)]
  const [where, again] = [
    `--group ${app.group}`,
    `run the job with "fleetctl jobs run ${app.layer} ${job} --group ${app.group}"`,
  ]
  const hostOf = ({ node }: JobRun): string => find(node)?.name ?? node.slice(-8)
  if (last?.end === null && !isReachable(find(last.node)))
    return {
      job,
      code: 'job-lost',
      text: `has an unknown outcome: ${hostOf(last)} went down during the run of ${minuteOf(last.since)}`,
      remedy: `Bring the host back, or write it off and ${again}.`,
      command: `fleetctl jobs ${app.layer} ${where}`,
      run: last,
    }
  if (ended !== undefined && !hasSucceeded(ended.end!)) {
    const count = runs
      .slice(runs.findLastIndex(({ end }) => end !== null && hasSucceeded(end)) + 1)
      .filter(run => run.end)
    const earlier = count.length > 1 ? `; its last ${count.length} runs have failed` : ''
    return {
      job,
      code: ended.end!.outcome === 'lost' ? 'job-lost' : 'job-failed',
      text: `${describeResult(ended.end!)} (on ${hostOf(ended)}, at ${minuteOf(ended.end!.at)})${earlier}`,
      remedy: `Fix the cause, and ${again}.`,
      command: `fleetctl logs ${app.layer} --job ${job} ${where}`,
      run: ended,
    }
  }
  // A run in progress excuses the times that it overlaps.
  if (last?.end === null) return undefined
  const after = Math.max(last?.end.at ?? 0, deployEndedAt(app), app.jobsAfter ?? 0)
  const due = after === 0 ? undefined : nextTime(schedule, after)
  if (due === undefined || now - due <= MAX_LATE_MS) return undefined
  return {
    job,
    code: 'job-missed',
    text: `has not run since it was due at ${minuteOf(due)}`,
    remedy: `A job needs a quorum and a host that is in service. Once it has both, ${again}.`,
    command: `fleetctl jobs ${app.layer} ${where}`,
  }
}

/** No host may have had the job before that. */
function deployEndedAt({ history, target, progressAt }: AppState): number {
  const deploy = history.findLast(({ image }) => image === target?.image)
  return deploy === undefined ? 0 : (deploy.end?.at ?? progressAt)
}

export function jobTroubles(facts: GroupFacts, app: AppState): Trouble[] {
  const { group, layer, target } = app
  if (target === null) return []
  const settings = facts.settingsOf(target.image)
  const common = (job: string) =>
    ({ key: `job/${group}/${layer}/${job}`, kind: 'job-failing', severity: 'problem', group, app: layer, job }) as const
  if (settings === undefined)
    return (app.jobs ?? []).map(({ name }) => ({
      ...common(name),
      ...{ state: 'uncertain', hosts: [], summary: '', cause: '', remedy: '' },
    }))
  return jobProblems(app, settings.jobs ?? {}, { now: facts.now.wall, find: facts.find }).map(
    ({ job, code, text, remedy, command, run }) => ({
      ...common(job),
      state: 'present',
      hosts: run === undefined ? [] : [nameIn(facts, run.node)],
      summary: `job ${job} of ${layer} in ${group} ${code === 'job-failed' ? 'has failed' : 'has not completed'}`,
      cause: `It ${text}.`,
      remedy: `${remedy} See "${command}".`,
      evidence: run && { type: 'job', node: run.node, job, since: run.since },
    }),
  )
}
