import {
  type Digest,
  type Millis,
  millis,
  type NodeId,
  PRE_DEPLOY,
  type Random,
  type RunResult,
} from '../../protocol/index.ts'
import { jobOf, openRunOf, runOf } from '../ledger/apps/runs.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import type { ActionOf, AppState, JobRun } from '../ledger/state/value.ts'
import { type Claim, claimFor, type JobHost, nextClaim, nextTurn } from './next-claim.ts'

const RETRY_MS = 2_000
/** The longest time between wake-ups of the scheduler, so that it notices changes of the wall clock. */
const MAX_SLEEP_MS = 30_000
/**
 * How many unanswered requests to start a run (claims) to remember. If the ledger commits one that this host has
 * forgotten, the run is reported as lost.
 */
const MAX_UNANSWERED = 64

/** A job run on this host. The record is persisted before the run starts, and kept until the ledger has the result. */
export interface LocalRun {
  readonly job: string
  readonly due: number
  readonly id: number
}

export type JobInput =
  | { readonly type: 'wake' }
  /** The app's last known ledger state, which may be stale, and this host's state. */
  | { readonly type: 'situation'; readonly app: AppState; readonly host: JobHost }
  /**
   * The result of a proposal. `app` is the app's state according to a quorum, even if the action was refused, or null
   * if no quorum answered.
   */
  | { readonly type: 'answered'; readonly action: ActionOf<'claim' | 'finish'>; readonly app: AppState | null }
  /** An operator asks for a run now. It is answered with `start` for a run with this new `id`, or with `decline`. */
  | { readonly type: 'request'; readonly job: string; readonly id: number }
  | { readonly type: 'ended'; readonly id: number; readonly result: RunResult }

export type JobEffect =
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'propose'; readonly action: ActionOf<'claim' | 'finish'> }
  /** Record the run on disk, then start it in this image. Always reply `ended`, even if one of these steps fails. */
  | { readonly type: 'start'; readonly run: LocalRun; readonly image: Digest }
  | { readonly type: 'forget'; readonly run: LocalRun }
  | { readonly type: 'decline'; readonly id: number; readonly cause: DeclineCause }

/** After `no-quorum`, the run still starts if the voters turn out to have granted it. */
export type DeclineCause = 'running' | 'not-ready' | 'no-quorum'

export const newRunId = (random: Random): number => random.int(2 ** 24) * 2 ** 24 + random.int(2 ** 24)

export interface JobScheduler {
  /** Handles one input and returns the effects to run. `now` is wall-clock time. */
  step(now: Millis, input: JobInput): JobEffect[]
  /** Whether this host has a run that is still in progress or whose result has not reached the ledger. */
  isBusy(): boolean
}

export interface JobSchedulerInit {
  readonly node: NodeId
  readonly layer: string
  /** The runs found on disk at startup. The caller must send an `ended` input for each. */
  readonly runs: readonly LocalRun[]
  readonly random: Random
}

/**
 * Runs the jobs of one app on one host: claim a run -> a quorum confirms the claim -> start -> report the result.
 *
 * A claim's random id is kept only in memory, and discarded when the run starts. So a repeated answer, a restart or a
 * restored disk cannot start a run twice (invariant J1). If the ledger holds a claim for this host with an id that this
 * process does not know, the run is reported as lost.
 */
export const createJobScheduler = (init: JobSchedulerInit): JobScheduler => new Scheduler(init)

class Scheduler implements JobScheduler {
  private situation: { readonly app: AppState; readonly host: JobHost } | undefined
  private readonly runs = new Map<number, { readonly run: LocalRun; readonly result?: RunResult }>()
  /** This process's requests to the ledger for the right to run a job, for runs that it has not started yet. */
  private unanswered: ActionOf<'claim'>[] = []
  /** The id of each job's manual run that has been neither started nor declined. */
  private readonly requests = new Map<string, number>()
  /** The jobs with a proposal in flight. */
  private readonly proposing = new Set<string>()
  private readonly retryAt = new Map<string, number>()
  private effects: JobEffect[] = []

  constructor(private readonly init: JobSchedulerInit) {
    for (const run of init.runs) this.runs.set(run.id, { run })
  }

  isBusy(): boolean {
    return this.runs.size > 0
  }

  step(now: Millis, input: JobInput): JobEffect[] {
    this.effects = []
    if (input.type === 'situation') this.situation = input
    if (input.type === 'answered') this.onAnswer(now, input.action, input.app)
    if (input.type === 'request') this.onRequest(input.job, input.id)
    const ended = input.type === 'ended' ? this.runs.get(input.id) : undefined
    if (input.type === 'ended' && ended !== undefined) this.runs.set(input.id, { ...ended, result: input.result })
    const wakes = this.jobNames().flatMap(job => this.advance(now, job) ?? [])
    if (wakes.length > 0) this.effects.push({ type: 'wakeAt', at: millis(Math.min(now + MAX_SLEEP_MS, ...wakes)) })
    return this.effects
  }

  private jobNames(): string[] {
    const { app, host } = this.situation ?? {}
    const names = [
      ...[...this.runs.values()].map(({ run }) => run.job),
      ...(app?.jobs ?? []).filter(job => openRunOf(job)?.node === this.init.node).map(({ name }) => name),
      ...Object.keys(host?.jobs ?? {}),
      ...this.requests.keys(),
      ...(host?.preDeploy === undefined ? [] : [PRE_DEPLOY]),
    ]
    return [...new Set(names)]
  }

  /** Proposes a job's next ledger action, if any. Returns the time at which to check the job again. */
  private advance(now: Millis, job: string): number | undefined {
    if (this.proposing.has(job)) return undefined
    const retryAt = this.retryAt.get(job) ?? 0
    // Wait for the retry time, unless it is so far ahead that the clock must have been set back.
    if (now < retryAt && retryAt - now <= 2 * RETRY_MS) return retryAt
    this.retryAt.delete(job)
    const action = this.nextAction(now, job)
    if (action === undefined) {
      const host = this.situation?.host
      return host !== undefined && Object.hasOwn(host.jobs, job) ? nextTurn(host, job, now) : undefined
    }
    this.proposing.add(job)
    this.effects.push({ type: 'propose', action })
    return undefined
  }

  private nextAction(now: Millis, job: string): ActionOf<'claim' | 'finish'> | undefined {
    const local = [...this.runs.values()].find(({ run }) => run.job === job)
    if (local !== undefined && local.result === undefined) this.decline(job, 'running')
    if (local !== undefined) return local.result && this.finishOf(now, local.run, local.result)
    if (this.situation === undefined) return void this.decline(job, 'not-ready')
    const { app, host } = this.situation
    const known = jobOf(app, job)
    const open = known && openRunOf(known)
    if (open?.node === this.init.node) {
      // The cached ledger assigns this run to this node, but may be stale. Ask for the run again, because only a
      // quorum's answer may start it.
      const own = this.unanswered.find(({ id }) => id === open.id)
      return own ?? this.finishOf(now, { job, due: open.due, id: open.id }, { outcome: 'lost', code: null })
    }
    const requested = this.requests.get(job)
    // Only the voters know for sure whether another host is running the job, so a request goes to them in any case.
    const manual = requested !== undefined && host.isInService ? claimFor(app, host, job, now) : undefined
    if (manual !== undefined) return this.claimOf(now, { ...manual, manual: true }, requested!)
    this.decline(job, 'not-ready')
    const claim = nextClaim(app, host, job, now)
    if (claim === undefined) return undefined
    const earlier = this.unanswered.find(each => each.job === job && each.due === claim.due && !each.manual)
    return this.claimOf(now, claim, earlier?.id ?? newRunId(this.init.random))
  }

  private claimOf(now: Millis, { image: _, ...claim }: Claim & Pick<JobRun, 'manual'>, id: number): ActionOf<'claim'> {
    const action = { type: 'claim', ...claim, app: this.init.layer, node: this.init.node, id, now } as const
    this.unanswered = [...this.unanswered.filter(each => each.id !== id), action].slice(-MAX_UNANSWERED)
    return action
  }

  private onRequest(job: string, id: number): void {
    if (this.requests.has(job)) return void this.effects.push({ type: 'decline', id, cause: 'running' })
    this.requests.set(job, id)
    this.retryAt.delete(job)
  }

  /** Declines the job's waiting request, if it has one. */
  private decline(job: string, cause: DeclineCause): void {
    const id = this.requests.get(job)
    if (id !== undefined) this.effects.push({ type: 'decline', id, cause })
    this.requests.delete(job)
  }

  private finishOf(now: Millis, run: LocalRun, { outcome, code }: RunResult): ActionOf<'finish'> {
    const { job, due, id } = run
    return { type: 'finish', app: this.init.layer, node: this.init.node, job, due, id, outcome, code, now }
  }

  private onAnswer(now: Millis, action: ActionOf<'claim' | 'finish'>, app: AppState | null): void {
    const { job, id } = action
    this.proposing.delete(job)
    if (app !== null && this.situation !== undefined && app.version > this.situation.app.version)
      this.situation = { ...this.situation, app }
    const run = app === null ? undefined : runOf(app, action)
    const isOpen = run?.end === null
    if (app !== null && isOpen && this.unanswered.some(claim => claim.id === id)) return this.start(app, job, run)
    if (app === null) this.decline(job, 'no-quorum')
    else if (this.requests.get(job) === id)
      this.decline(job, jobOf(app, job)?.runs.at(-1)?.end === null ? 'running' : 'not-ready')
    const local = this.runs.get(id)
    if (app === null || isOpen || local === undefined)
      return void this.retryAt.set(job, now + RETRY_MS + this.init.random.int(RETRY_MS))
    this.runs.delete(id)
    this.effects.push({ type: 'forget', run: local.run })
  }

  private start(app: AppState, job: string, { due, id }: JobRun): void {
    this.unanswered = this.unanswered.filter(claim => claim.id !== id)
    const run = { job, due, id }
    // Run a claimed pre-deploy command even if the rollout has since paused, or the deploy could never continue.
    const phase = activePhase(app)
    const isWanted = job !== PRE_DEPLOY || isForward(phase)
    const claim = isWanted && this.situation ? claimFor({ ...app, phase }, this.situation.host, job, due) : undefined
    this.runs.set(id, claim === undefined ? { run, result: { outcome: 'not-started', code: null } } : { run })
    if (claim === undefined) return this.decline(job, 'not-ready')
    if (this.requests.get(job) === id) this.requests.delete(job)
    this.effects.push({ type: 'start', run, image: claim.image })
  }
}
