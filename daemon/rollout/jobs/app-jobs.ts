import type { Logger } from 'pino'
import {
  describeResult,
  FleetError,
  hasSucceeded,
  type NodeId,
  PRE_DEPLOY,
  type Random,
  type RunResult,
  toFleetError,
} from '../../../protocol/index.ts'
import {
  type ActionOf,
  type AppState,
  appState,
  createJobScheduler,
  type DeclineCause,
  type JobEffect,
  type JobHost,
  type JobInput,
  type LedgerAction,
  newRunId,
  type ProposerOutcome,
} from '../../../rollout/index.ts'
import { pause, unlessAborted, withDeadline } from '../../base/time-limit.ts'
import { createWakeTimer } from '../../base/wake-timer.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import type { FleetClock } from '../../cluster/fleet-clock.ts'
import type { JobTask, Tasks } from '../../host/drivers/index.ts'
import { createEffectRunner } from '../effect-runner.ts'
import { ManualRun } from './manual-run.ts'

const PROPOSE_TIMEOUT_MS = 10_000
const POLL_MS = 50

/** Runs the scheduler of one app, and performs its effects. */
export interface AppJobs {
  observe(app: AppState, host: JobHost): void
  /** Starts a job now. Rejects if it is running anywhere, or the voters do not grant the run. */
  request(job: string): Promise<ManualRun>
  /** Resolves when no run is in progress here and the ledger has every result, or when the signal aborts. */
  untilIdle(signal: AbortSignal): Promise<void>
  stop(): Promise<void>
}

export interface AppJobsInit {
  readonly node: NodeId
  readonly layer: string
  readonly tasks: Tasks
  propose(action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** Has the snapshots taken that must come first. If it throws, the command does not run. */
  beforePreDeploy(app: string, generation: number, signal: AbortSignal): Promise<void>
  readonly note: AuditWriter
  readonly clock: FleetClock
  readonly random: Random
  readonly log: Logger
}

function declined(cause: DeclineCause, app: string, job: string): FleetError {
  const see = `see "fleetctl jobs ${app}"`
  if (cause === 'running') return new FleetError('conflict', `${job} of ${app} is already running; ${see}`)
  return cause === 'no-quorum'
    ? new FleetError('no-quorum', `the voters did not answer, so ${job} starts only if they got the request; ${see}`)
    : new FleetError(
        'conflict',
        `the host cannot run ${job} now, because it is out of service or ${app} is changing there; try again, or choose another with --node`,
      )
}

export function createAppJobs(init: AppJobsInit): AppJobs {
  const { node, layer, tasks, clock, random, log } = init
  const started = new Map(tasks.takeRecovered().map(task => [task.run.id, task]))
  const manual = new Map<number, ManualRun>()
  const machine = createJobScheduler({ node, layer, random, runs: [...started.values()].map(({ run }) => run) })
  const { signal, spawn, stop } = createEffectRunner(input, err => log.error({ err }, 'unexpected error in a job'))
  const timer = createWakeTimer(clock.now, () => input({ type: 'wake' }))

  function input(next: JobInput): void {
    if (signal.aborted) return
    for (const effect of machine.step(clock.now(), next)) perform(effect)
  }

  async function awaitEnd({ run, result: ended }: JobTask): Promise<JobInput | undefined> {
    const result = await unlessAborted(ended, signal)
    if (result === undefined) return undefined
    await manual.get(run.id)?.end(result)
    reportEnd(init, run, result)
    return { type: 'ended', id: run.id, result }
  }

  function perform(effect: JobEffect): void {
    switch (effect.type) {
      case 'wakeAt':
        return timer.set(effect.at)
      case 'propose':
        return spawn(async () => ({
          type: 'answered',
          action: effect.action,
          app: await ask(init, effect.action, signal),
        }))
      case 'start':
        return spawn(async () => {
          const { image, run } = effect
          const obstacle =
            run.job === PRE_DEPLOY ? await init.beforePreDeploy(layer, run.due, signal).catch(toFleetError) : undefined
          await manual.get(run.id)?.begin()
          if (signal.aborted) return undefined
          const task = tasks.startJob(image, run, obstacle ?? undefined)
          started.set(run.id, task)
          log.info({ job: run.job, event: 'job-started' }, `started ${run.job} of ${layer}`)
          return awaitEnd(task)
        })
      case 'forget': {
        const task = started.get(effect.run.id)
        started.delete(effect.run.id)
        manual.get(effect.run.id)?.recorded()
        manual.delete(effect.run.id)
        return spawn(async () => void (await task?.forget()))
      }
      case 'decline': {
        const run = manual.get(effect.id)!
        manual.delete(effect.id)
        return run.decline(declined(effect.cause, layer, run.job))
      }
      default:
        return effect satisfies never
    }
  }

  for (const task of started.values()) spawn(() => awaitEnd(task))
  return {
    observe: (app, host) => input({ type: 'situation', app, host }),
    async request(job) {
      const [id, run] = [newRunId(random), new ManualRun(job, tasks.jobLog(job))]
      manual.set(id, run)
      input({ type: 'request', job, id })
      await unlessAborted(run.started, signal)
      if (signal.aborted) throw new FleetError('unavailable', 'fleetd is stopping on the host; try again')
      return run
    },
    async untilIdle(until) {
      while (machine.isBusy() && !until.aborted) await pause(POLL_MS, until)
    },
    stop() {
      timer.cancel()
      return stop()
    },
  }
}

/** Proposes an action. Returns the app's state according to a quorum, or null if none answered. */
async function ask(
  { layer, propose, clock, log }: AppJobsInit,
  action: ActionOf<'claim' | 'finish'>,
  signal: AbortSignal,
): Promise<AppState | null> {
  const isEarly = (): boolean => action.type === 'claim' && action.due > clock.now()
  if (action.job !== PRE_DEPLOY && (!(await clock.confirm()) || isEarly())) return null
  const outcome = await withDeadline(signal, PROPOSE_TIMEOUT_MS, limit => propose(action, limit)).catch(() => undefined)
  if (outcome?.type === 'refused') log.debug({ job: action.job }, `${action.type}: ${outcome.refusal.reason}`)
  return outcome === undefined || outcome.type === 'no-quorum' ? null : appState(outcome.value, layer)
}

function reportEnd({ layer, note, log }: AppJobsInit, { job, due }: JobTask['run'], result: RunResult): void {
  const text = `${job} of ${layer} ${describeResult(result)}`
  log[hasSucceeded(result) ? 'info' : 'warn']({ job, ...result, event: 'job-ended' }, text)
  // Scheduled jobs would crowd everything else out of the audit log.
  if (job === PRE_DEPLOY) note({ kind: 'run', subject: layer, text, detail: { layer, generation: `${due}` } })
}
