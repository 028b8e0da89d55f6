import {
  type Digest,
  isStop,
  type Millis,
  type NodeId,
  nextTime,
  PRE_DEPLOY,
  type Schedule,
  timesBetween,
} from '../../protocol/index.ts'
import { isStopped } from '../ledger/apps/history.ts'
import { isUsed } from '../ledger/apps/jobs.ts'
import { jobOf, openRunOf } from '../ledger/apps/runs.ts'
import { activePhase } from '../ledger/rules/stages.ts'
import type { AppState } from '../ledger/state/value.ts'

/** How long after its scheduled time a job may still start. Any later, the run counts as missed. */
export const MAX_LATE_MS = 5 * 60_000

/** A host's ability to run an app's jobs. Timeouts are in milliseconds, and include the time to stop the command. */
export interface JobHost {
  /** The app's current image on this host. */
  readonly image: Digest | null
  /** False while the host is drained or is updating the app, or if the app is not placed on this host. */
  readonly isInService: boolean
  /** The jobs that the current image defines. */
  readonly jobs: Readonly<Record<string, Schedule & { readonly timeout: number }>>
  /** Set when the host has unpacked a plan's image and is waiting only for the pre-deploy command to run. */
  readonly preDeploy?:
    | { readonly generation: number; readonly image: Digest; readonly timeout: number; readonly seat?: NodeId }
    | undefined
  /**
   * How long this host waits so that higher-ranked hosts can claim a run first. The delay reduces competing proposals,
   * and is not needed for correctness.
   */
  delayOf(job: string): number
}

export interface Claim {
  readonly job: string
  readonly due: number
  readonly image: Digest
  readonly timeout: number
  readonly schedule: string
  readonly seat?: NodeId
}

export const scheduleText = ({ schedule, timezone }: Schedule): string => `${schedule} ${timezone}`

/**
 * Whether `image` is the app's deployed image or is being rolled out. Older images may define jobs that must no longer
 * run.
 */
function runsCurrentRelease(app: AppState, image: Digest): boolean {
  const phase = activePhase(app)
  const isReplacing = image === app.terms?.image && phase !== 'reversing' && phase !== 'rolled-back'
  return app.target !== null && (image === app.target.image || isReplacing)
}

/**
 * Builds this host's request to the ledger for the sole right to perform one run of a job. Returns undefined if the
 * host cannot start the run now.
 */
export function claimFor(app: AppState, host: JobHost, job: string, due: number): Claim | undefined {
  if (job === PRE_DEPLOY) {
    if (host.preDeploy?.generation !== due || app.generation !== due) return undefined
    const { generation: _, ...rest } = host.preDeploy
    return app.phase === 'paused' && app.reason.code !== 'stalled' ? undefined : { ...rest, job, due, schedule: '' }
  }
  const settings = Object.hasOwn(host.jobs, job) ? host.jobs[job] : undefined
  if (settings === undefined || host.image === null || !runsCurrentRelease(app, host.image) || isStopped(app))
    return undefined
  return { job, due, image: host.image, timeout: settings.timeout, schedule: scheduleText(settings) }
}

/** Returns the start time of the image's latest rollout, or 0 if the history has none. */
export const deployedAt = ({ history }: AppState, image: Digest | null): number =>
  history.findLast(past => past.image === image)?.since ?? 0

/** Returns when the app was last started after `fleetctl stop`, or 0. No job was due while it was stopped. */
export function resumedAt({ history }: AppState): number {
  return history.findLast((_, at) => isStop(history[at - 1]?.version ?? null))?.since ?? 0
}

/** Returns the job's latest scheduled time for which this host could still ask the ledger to start a run. */
function dueTime(app: AppState, host: JobHost, name: string, now: Millis): number | undefined {
  if (!Object.hasOwn(host.jobs, name)) return undefined
  const job = jobOf(app, name)
  // Skip scheduled times from before a new job was deployed, and those that fell within its last scheduled run. A time
  // that fell within a manual run has only had to wait.
  const last = job?.runs.findLast(({ manual }) => !manual)
  const since = Math.max(resumedAt(app), last === undefined ? deployedAt(app, host.image) : (last.end?.at ?? 0))
  const after = Math.max(now - MAX_LATE_MS, app.jobsAfter ?? 0, since > now ? 0 : since)
  return [...timesBetween(host.jobs[name]!, after, now - host.delayOf(name))].at(-1)
}

/** Returns the job run that this host should try to claim now, based on the last known ledger state. */
export function nextClaim(app: AppState, host: JobHost, name: string, now: Millis): Claim | undefined {
  const job = jobOf(app, name)
  if ((job !== undefined && openRunOf(job) !== undefined) || (name !== PRE_DEPLOY && !host.isInService))
    return undefined
  const due = name === PRE_DEPLOY ? app.generation : dueTime(app, host, name, now)
  return due === undefined || isUsed(job, due) ? undefined : claimFor(app, host, name, due)
}

/**
 * Returns when this host may ask the ledger for the job's next run: the scheduled time, plus a delay that lets
 * higher-ranked hosts ask first.
 */
export function nextTurn(host: JobHost, name: string, now: Millis): number | undefined {
  const delay = host.delayOf(name)
  const next = name === PRE_DEPLOY ? undefined : nextTime(host.jobs[name]!, now - delay)
  return next === undefined ? undefined : next + delay
}
