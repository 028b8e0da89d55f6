import {
  type Digest,
  type Millis,
  type NodeId,
  nextTime,
  PRE_DEPLOY,
  type Schedule,
  timesBetween,
} from '../../protocol/index.ts'
import { isUsed } from '../ledger/apps/jobs.ts'
import { jobOf, openRunOf } from '../ledger/apps/runs.ts'
import { activePhase } from '../ledger/stages.ts'
import type { AppState } from '../ledger/value.ts'

/** A time at which no host could start the job for this long is missed. */
export const MAX_LATE_MS = 5 * 60_000

/** What one host could run of an app. Timeouts are in milliseconds, and include the time to stop. */
export interface JobHost {
  /** The image that it runs. */
  readonly image: Digest | null
  /** False while the host is drained or replacing the app, and if the app does not belong on it. */
  readonly isInService: boolean
  /** The jobs of its image. */
  readonly jobs: Readonly<Record<string, Schedule & { readonly timeout: number }>>
  /** Set while the host has unpacked a plan's image, and only the pre-deploy command keeps it from its turn. */
  readonly preDeploy?:
    | { readonly generation: number; readonly image: Digest; readonly timeout: number; readonly seat?: NodeId }
    | undefined
  /** How long it leaves a scheduled time to the hosts before it. That only saves proposals. */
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

/** Only the target and the image that is replacing it count. A host that lags may have jobs that were removed. */
function runsCurrentRelease(app: AppState, image: Digest): boolean {
  const phase = activePhase(app)
  const isReplacing = image === app.terms?.image && phase !== 'reversing' && phase !== 'rolled-back'
  return app.target !== null && (image === app.target.image || isReplacing)
}

/** The claim for this run, if the host could start it now. */
export function claimFor(app: AppState, host: JobHost, job: string, due: number): Claim | undefined {
  if (job === PRE_DEPLOY) {
    if (host.preDeploy?.generation !== due || app.generation !== due) return undefined
    const { generation: _, ...rest } = host.preDeploy
    return app.phase === 'paused' && app.reason.code !== 'stalled' ? undefined : { ...rest, job, due, schedule: '' }
  }
  const settings = Object.hasOwn(host.jobs, job) ? host.jobs[job] : undefined
  if (settings === undefined || host.image === null || !runsCurrentRelease(app, host.image)) return undefined
  return { job, due, image: host.image, timeout: settings.timeout, schedule: scheduleText(settings) }
}

/** When the rollout began that brought the image. */
export const deployedAt = ({ history }: AppState, image: Digest | null): number =>
  history.findLast(past => past.image === image)?.since ?? 0

/** The newest scheduled time that the host could still claim. */
function dueTime(app: AppState, host: JobHost, name: string, now: Millis): number | undefined {
  if (!Object.hasOwn(host.jobs, name)) return undefined
  const job = jobOf(app, name)
  // A time before the deploy is none of the new job's, and one during the last run is skipped.
  const since = job === undefined ? deployedAt(app, host.image) : (job.runs.at(-1)?.end?.at ?? 0)
  const after = Math.max(now - MAX_LATE_MS, app.jobsAfter ?? 0, since > now ? 0 : since)
  return [...timesBetween(host.jobs[name]!, after, now - host.delayOf(name))].at(-1)
}

/** The run of a job that this host should try to claim now, judged by the last known value. */
export function nextClaim(app: AppState, host: JobHost, name: string, now: Millis): Claim | undefined {
  const job = jobOf(app, name)
  if ((job !== undefined && openRunOf(job) !== undefined) || (name !== PRE_DEPLOY && !host.isInService))
    return undefined
  const due = name === PRE_DEPLOY ? app.generation : dueTime(app, host, name, now)
  return due === undefined || isUsed(job, due) ? undefined : claimFor(app, host, name, due)
}

/** When the host's turn for the job's next time comes. */
export function nextTurn(host: JobHost, name: string, now: Millis): number | undefined {
  const delay = host.delayOf(name)
  const next = name === PRE_DEPLOY ? undefined : nextTime(host.jobs[name]!, now - delay)
  return next === undefined ? undefined : next + delay
}
