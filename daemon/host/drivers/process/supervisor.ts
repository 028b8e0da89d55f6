import { backoffMs, type Millis, millis, type Random, withJitter } from '../../../../protocol/index.ts'
import type { ProgramExit } from '../program-state.ts'

const FOREGROUND =
  ' and left processes in the background, but it must stay in the foreground (no "&", and no daemon mode)'

/** A cause of a program's exit that its exit status does not reveal. */
export type ExitCause = 'out-of-memory'

export interface Ending {
  readonly why: string
  readonly code?: number | undefined
  /** Whether the main process exited with 0 and left other processes running. */
  readonly detached?: boolean
  readonly cause?: ProgramExit['cause']
}

/** How a program has ended that is not started again. */
export interface Outcome {
  readonly state: 'completed' | 'failed'
  readonly reason: string
}

/** An input to the supervisor. `run` numbers each start of the program; inputs about an earlier run are ignored. */
export type SupervisorInput =
  | { readonly type: 'start' }
  /** A program that an earlier daemon started is still running. Valid only in the `stopped` state. */
  | { readonly type: 'adopt' }
  /** Takes the place of `start` for a program that has ended earlier. Valid only in the `stopped` state. */
  | { readonly type: 'skip'; readonly outcome: Outcome }
  /** `grace`: milliseconds between the stop signal and SIGKILL. */
  | { readonly type: 'stop'; readonly grace: number }
  | { readonly type: 'spawned'; readonly run: number }
  /** The program could not be started, or its main process exited. With an `outcome`, it is not restarted. */
  | ({ readonly type: 'ended'; readonly run: number; readonly outcome?: Outcome | undefined } & Ending)
  /** Answer to `terminate`: no process of the run is left. */
  | { readonly type: 'gone'; readonly run: number }
  | { readonly type: 'wake' }

export type SupervisorEffect =
  | { readonly type: 'spawn'; readonly run: number }
  /** Ask the run to stop, and answer with `gone` when all its processes have exited. */
  | { readonly type: 'terminate'; readonly run: number }
  /** Send SIGKILL to the run's remaining processes. */
  | { readonly type: 'kill'; readonly run: number }
  /** Stop the processes that the main process left behind. The next `spawn` must wait until they are gone. */
  | { readonly type: 'sweep'; readonly run: number }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  /** `view` has changed. */
  | { readonly type: 'changed' }

type State =
  | { readonly at: 'stopped' | Outcome['state']; readonly reason: string }
  | { readonly at: 'starting'; readonly failures: number; readonly after: string | undefined }
  | { readonly at: 'running'; readonly failures: number; readonly since: Millis }
  | { readonly at: 'backoff'; readonly failures: number; readonly until: Millis; readonly reason: string }
  /** `killAt` is null while the spawn is still pending, and after SIGKILL was sent. */
  | {
      readonly at: 'stopping'
      readonly stage: 'spawning' | 'terminating' | 'killing'
      readonly grace: number
      readonly killAt: Millis | null
      readonly again: boolean
    }

export interface Supervisor {
  step(now: Millis, input: SupervisorInput): SupervisorEffect[]
  view(): { readonly state: State['at']; readonly reason: string; readonly run: number }
  /** The program's last unexpected exit, if any. The next `start` clears it. */
  lastExit(): ProgramExit | undefined
}

/**
 * The state machine that starts, stops and restarts one program. It guarantees that runs never overlap, that a stopped
 * program stays stopped until the next `start`, and that a program that exits is restarted with backoff unless it
 * has an outcome. `now` must be monotonic.
 */
export function createSupervisor(random: Random): Supervisor {
  let state: State = { at: 'stopped', reason: 'the program has not been started' }
  let run = 0
  let lastEnd: string | undefined
  let lastExit: ProgramExit | undefined
  let effects: SupervisorEffect[] = []

  const enter = (next: State): void => {
    state = next
    effects.push({ type: 'changed' })
  }

  const spawn = (failures: number): void => {
    run += 1
    if (failures === 0) lastExit = undefined
    enter({ at: 'starting', failures, after: failures > 0 ? lastEnd : undefined })
    effects.push({ type: 'spawn', run })
  }

  const retire = (again: boolean): void => {
    if (again) spawn(0)
    else enter({ at: 'stopped', reason: 'the program was stopped' })
  }

  const terminate = (now: Millis, grace: number, again: boolean): void => {
    const killAt = millis(now + grace)
    enter({ at: 'stopping', stage: 'terminating', grace, killAt, again })
    effects.push({ type: 'terminate', run }, { type: 'wakeAt', at: killAt })
  }

  const start = (): void => {
    switch (state.at) {
      case 'stopped':
      case 'backoff':
      case 'completed':
      case 'failed':
        return spawn(0)
      case 'starting':
      case 'running':
        return
      case 'stopping':
        state = { ...state, again: true }
        return
      default:
        return state satisfies never
    }
  }

  const stop = (now: Millis, grace: number): void => {
    switch (state.at) {
      case 'stopped':
        return
      case 'backoff':
      case 'completed':
      case 'failed':
        return retire(false)
      case 'starting':
        return enter({ at: 'stopping', stage: 'spawning', grace, killAt: null, again: false })
      case 'running':
        return terminate(now, grace, false)
      case 'stopping': {
        // A second stop can shorten the grace period but never extend it.
        const killAt = state.killAt === null ? null : millis(Math.min(state.killAt, now + grace))
        state = { ...state, grace: Math.min(state.grace, grace), killAt, again: false }
        if (killAt !== null) effects.push({ type: 'wakeAt', at: killAt })
        return
      }
      default:
        return state satisfies never
    }
  }

  const spawned = (now: Millis): void => {
    if (state.at === 'starting') enter({ at: 'running', failures: state.failures, since: now })
    else if (state.at === 'stopping' && state.stage === 'spawning') terminate(now, state.grace, state.again)
  }

  const conclude = (now: Millis, { state: at, reason }: Outcome): void => {
    const ranFor = state.at === 'running' ? now - state.since : 0
    lastExit = at === 'failed' ? { run, at: now, ranFor, reason, isFinal: true } : undefined
    enter({ at, reason })
  }

  const ended = (now: Millis, { why, detached = false, cause }: Ending, outcome: Outcome | undefined): void => {
    if (outcome !== undefined && state.at === 'running') {
      effects.push({ type: 'sweep', run })
      return conclude(now, outcome)
    }
    switch (state.at) {
      case 'starting':
      case 'running': {
        lastEnd = `the program ${state.at === 'running' ? 'ended' : 'did not start'} (${why})`
        const ranFor = state.at === 'running' ? now - state.since : 0
        const failures = failuresAfter(state.failures, ranFor)
        const delay = restartDelay(failures, random)
        const until = millis(now + delay)
        // Leftover processes may hold the port that the next run needs.
        effects.push({ type: 'sweep', run }, { type: 'wakeAt', at: until })
        const advice = detached && ranFor < RESTART_MS.settledAfter ? FOREGROUND : ''
        lastExit = { run, at: now, ranFor, cause, reason: `${lastEnd}${advice}` }
        const reason = `${lastExit.reason}; restarting in ${(delay / 1000).toFixed(1)} s`
        return enter({ at: 'backoff', failures, until, reason })
      }
      case 'stopping':
        if (state.stage === 'spawning') {
          effects.push({ type: 'sweep', run })
          retire(state.again)
        }
        return
      case 'stopped':
      case 'backoff':
      case 'completed':
      case 'failed':
        return
      default:
        return state satisfies never
    }
  }

  const wake = (now: Millis): void => {
    if (state.at === 'backoff') {
      if (now >= state.until) spawn(state.failures)
      else effects.push({ type: 'wakeAt', at: state.until })
    } else if (state.at === 'stopping' && state.killAt !== null) {
      if (now < state.killAt) effects.push({ type: 'wakeAt', at: state.killAt })
      else {
        enter({ ...state, stage: 'killing', killAt: null })
        effects.push({ type: 'kill', run })
      }
    }
  }

  const take = (now: Millis, input: SupervisorInput): void => {
    switch (input.type) {
      case 'start':
        return start()
      case 'adopt':
        if (state.at !== 'stopped') return
        run += 1
        return enter({ at: 'running', failures: 0, since: now })
      case 'skip':
        return state.at === 'stopped' ? conclude(now, input.outcome) : undefined
      case 'stop':
        return stop(now, input.grace)
      case 'spawned':
        return input.run === run ? spawned(now) : undefined
      case 'ended':
        return input.run === run ? ended(now, input, input.outcome) : undefined
      case 'gone':
        if (input.run === run && state.at === 'stopping' && state.stage !== 'spawning') retire(state.again)
        return
      case 'wake':
        return wake(now)
      default:
        return input satisfies never
    }
  }

  return {
    step(now, input) {
      effects = []
      take(now, input)
      return effects
    },
    view: () => ({ state: state.at, reason: reasonOf(state), run }),
    lastExit: () => lastExit,
  }
}

function reasonOf(state: State): string {
  switch (state.at) {
    case 'stopped':
    case 'backoff':
    case 'completed':
    case 'failed':
      return state.reason
    case 'starting':
      return state.after === undefined ? 'the program is being started' : `${state.after} and is being restarted`
    case 'running':
      return 'the program is running'
    case 'stopping':
      return state.stage === 'killing'
        ? `the program did not end within ${state.grace / 1000} s and is being killed`
        : 'the program is being stopped'
    default:
      return state satisfies never
  }
}

/** Restart delays in milliseconds. They double from `first` to `last`, and reset once a run lasts `settledAfter`. */
export const RESTART_MS = { first: 200, last: 30_000, settledAfter: 10_000 } as const

/** The restart delay after `failures` consecutive failures (`failures` >= 1). */
export function restartDelay(failures: number, random: Random): number {
  return withJitter(backoffMs(RESTART_MS, failures - 1), random)
}

/** The count of consecutive failures after a run that lasted `ranFor` milliseconds. */
export const failuresAfter = (failures: number, ranFor: number): number =>
  ranFor >= RESTART_MS.settledAfter ? 1 : failures + 1
