import { hasSucceeded, LIMITS, type Plan, PRE_DEPLOY } from '../../../protocol/index.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { WRITTEN_OFF } from '../rules/readmit.ts'
import { refuse } from '../rules/refusal.ts'
import { activePhase, isForward } from '../rules/stages.ts'
import { describeWait } from '../state/reasons.ts'
import type { ActionOf, App, AppState, Job, JobRun, Refusal } from '../state/value.ts'
import { advance, giveUpWithoutPause, notInRoster, unstalled, wrongPhase } from './progress.ts'
import { openRunOf, runOf } from './runs.ts'

// The ledger's rules for jobs. A host starts a run only after it has reserved that run in the ledger, and each
// scheduled time can be reserved only once (invariant J1). A manual run is reserved too, so that it overlaps no other.

export const MAX_RUNS = 8
/** The maximum number of jobs tracked per app: those of the current and the previous release, plus preDeploy. */
export const MAX_JOBS = 2 * LIMITS.jobs + 1
/**
 * The maximum number of time ranges in a job's `used` list: one for past runs, and one for future runs that a host with
 * a wrong clock has started early.
 */
export const MAX_RANGES = 2
/**
 * When a host asks to start a job run, the run's scheduled time may differ from the proposer's clock by at most this
 * much.
 */
const MAX_DISTANCE_MS = 2 * LIMITS.clockSkew

export const isUsed = (job: Job | undefined, due: number): boolean =>
  job?.used.some(([from, to]) => from <= due && due <= to) === true

/**
 * Adds `due` to the ranges of scheduled times that must not be run again. Merges the two closest ranges if there are
 * too many.
 */
function withUsed(used: Job['used'], due: number): Job['used'] {
  const ranges = [...used, [due, due] as const].sort(([a], [b]) => a - b)
  if (ranges.length <= MAX_RANGES) return ranges
  const gaps = ranges.slice(1).map(([from], at) => from - ranges[at]![1])
  const at = gaps.indexOf(Math.min(...gaps))
  return ranges.toSpliced(at, 2, [ranges[at]![0], ranges[at + 1]![1]])
}

const withScheduledTime = (job: Job, schedule: string, due: number): Job => ({
  ...job,
  ...((job.schedule !== schedule || job.used.length === 0) && { schedule, scheduledFrom: due }),
  used: withUsed(job.used, due),
})

/**
 * Stores a job at the end of the app's job list. If the list then exceeds MAX_JOBS, evicts the least recently changed
 * job that is not running.
 */
function withJob<T extends App>(app: T, job: Job): T {
  const jobs = [...(app.jobs ?? []).filter(({ name }) => name !== job.name), job]
  const unused = jobs.length > MAX_JOBS ? jobs.find(each => each.name !== PRE_DEPLOY && !openRunOf(each)) : undefined
  return { ...app, jobs: jobs.filter(each => each !== unused) }
}

/** Drops all but the newest run of each job. */
export const withoutOldRuns = (app: App): App =>
  app.jobs === undefined ? app : { ...app, jobs: app.jobs.map(job => ({ ...job, runs: job.runs.slice(-1) })) }

export function claim(before: AppState, plan: Plan | undefined, action: ActionOf<'claim'>): AppState | Refusal {
  const { job: name, due, node, id, timeout, schedule, manual, now } = action
  const job = before.jobs?.find(each => each.name === name)
  if (manual ? runOf(before, action) !== undefined : isUsed(job, due))
    return refuse('unchanged', `a host has already claimed this run of job ${name}`)
  if (job !== undefined && openRunOf(job) !== undefined)
    return refuse('turn', `cannot start job ${name}: its previous run has not finished`)
  if (isWrittenOff(before, node)) return refuse('fenced', WRITTEN_OFF)
  const app = name === PRE_DEPLOY && plan !== undefined ? { ...unstalled(before, plan), progressAt: now } : before
  const refusal = name === PRE_DEPLOY ? refusePreDeploy(app, plan, action) : refuseJob(app, action)
  if (refusal !== undefined) return refusal
  const run: JobRun = { due, node, id, timeout, since: now, end: null, ...(manual && { manual }) }
  // Voters compare encoded values, so the keys keep the order that they have in fleetd 0.3.
  const known = job ?? { schedule: '', scheduledFrom: 0, name, used: [], runs: [] }
  const next = withJob(app, {
    ...(manual ? known : withScheduledTime(known, schedule, due)),
    runs: [...known.runs, run].slice(-MAX_RUNS),
  })
  return next.jobs!.length > MAX_JOBS
    ? refuse('turn', `cannot start the job: ${app.layer} has too many jobs running`)
    : next
}

function refusePreDeploy(app: AppState, plan: Plan | undefined, action: ActionOf<'claim'>): Refusal | undefined {
  const { due, node, seat: rosterId = node, now } = action
  if (plan?.preDeploy !== true || action.manual || due !== app.generation)
    return refuse('stale', `rollout generation ${due} is not waiting for a pre-deploy command`)
  if (!isForward(app.phase)) return wrongPhase(app)
  if (app.waitsFor !== undefined) return refuse('turn', describeWait(app.waitsFor))
  if (now > plan.notAfter) return refuse('expired', `cannot start the pre-deploy command: plan ${due} has expired`)
  return plan.roster.includes(rosterId) ? undefined : notInRoster(plan)
}

function refuseJob(app: AppState, { due, node, manual, now }: ActionOf<'claim'>): Refusal | undefined {
  const { layer, target, assignment, jobsAfter = 0 } = app
  if (target === null || assignment?.includes(node) === false)
    return refuse('turn', `cannot start the job: the host does not run ${layer}`)
  if (due <= jobsAfter && !manual)
    return refuse(
      'stale',
      'skipped this run of the job: it may already have run, and a ledger recovery may have lost the record of it',
    )
  return Math.abs(due - now) > MAX_DISTANCE_MS
    ? refuse(
        'expired',
        "cannot start the job: its scheduled time is too far from the voter's current time; check the hosts' clocks",
      )
    : undefined
}

/**
 * Records a run's result, even if the run was already recorded as `lost`. A rollout that failed because its pre-deploy
 * run was lost stays failed.
 */
export function finish(before: AppState, plan: Plan | undefined, action: ActionOf<'finish'>): AppState | Refusal {
  const { job: name, due, node, outcome, code, now } = action
  const run = runOf(before, action)
  if (run === undefined)
    return refuse(
      'stale',
      `cannot record the result: the ledger does not show that this host started this run of job ${name}`,
    )
  if (run.end !== null && (run.end.outcome !== 'lost' || outcome === 'lost'))
    return refuse('unchanged', 'the ledger has already recorded this result')
  const job = before.jobs!.find(each => each.name === name)!
  const runs = job.runs.map(each => (each === run ? { ...run, end: { outcome, code, at: now } } : each))
  const recorded = withJob(before, { ...job, runs })
  const decides = name === PRE_DEPLOY && run.end === null && due === before.generation
  if (!decides || plan === undefined || !isForward(activePhase(before))) return recorded
  const app = { ...unstalled(recorded, plan), progressAt: now }
  if (hasSucceeded(action)) return advance(app, plan)
  // End the rollout, but do not deny-list the image, which may be fine. For example, a pre-deploy migration also fails
  // if its database is down.
  return giveUpWithoutPause(app, plan, { code: 'pre-deploy-failed', node, detail: '', result: { outcome, code } })
}
