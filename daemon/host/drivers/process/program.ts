import type { ChildProcess } from 'node:child_process'
import { existsSync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { millis, type Random } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { environmentWith } from '../../../base/environment.ts'
import type { Redact } from '../../../base/redaction.ts'
import { type Launch, MissingProgramError, prepareSpawn } from '../../../base/spawn.ts'
import type { ProcessIdentity, SparedFiles } from '../../../base/state/index.ts'
import { timeLimit, unlessAborted } from '../../../base/time-limit.ts'
import { createWakeTimer } from '../../../base/wake-timer.ts'
import { createProgramLog, type ProgramLog } from '../logs/program-log.ts'
import type { ProgramState } from '../program-state.ts'
import { type Colour, colouredName } from './colours.ts'
import { ExitStatus, reportingExit } from './exit-status.ts'
import { type ProcessInfo, processInfo } from './process-table.ts'
import { PROGRAM_FILE, type RunDetails, type Variables } from './program-record.ts'
import { RUN_VARIABLE, withDescriptors } from './run-markers.ts'
import { createRunRecovery } from './run-recovery.ts'
import { RunTracker } from './run-tracker.ts'
import type { StopMethod } from './stop-order.ts'
import {
  createSupervisor,
  type Ending,
  type ExitCause,
  type Outcome,
  type SupervisorEffect,
  type SupervisorInput,
} from './supervisor.ts'
import { newRunName } from './unrecorded-run.ts'

const DEFAULT_STOP_TIMEOUT_MS = 10_000
/** How long `output` waits for a crashed run's last output to reach the log. */
const FLUSH_WAIT_MS = 2_000
/** The exit codes by which shells and container engines report a command that is not executable, or not found. */
const BAD_COMMAND_CODES = [126, 127]

export type Invocation = Pick<Shell, 'env' | 'isolated'> & Omit<Launch, 'env' | 'cwd'>

export interface EndingPolicy {
  /** Returns the outcome of an earlier run, if that keeps the program from being started. */
  outcome(): Outcome | undefined
  /** Called after an unexpected exit. Resolves to undefined if the program is to be restarted. Never rejects. */
  exited(ending: Ending): Promise<Outcome | undefined>
}

export interface ProgramSpec {
  readonly cwd: string
  /**
   * Milliseconds before SIGKILL is sent to the processes that a crashed program left behind. Defaults to the `grace` of
   * the last start or stop.
   */
  readonly stopTimeout?: number
  readonly stopMethod?: StopMethod
  /** The user that runs the program. Defaults to the daemon's user. */
  readonly uid?: number | undefined
  /** Called before each start. If it rejects, the start has failed and is retried. */
  invocation(): Promise<Invocation>
  /** Returns the host variables that the current run uses, to be saved in the run's record. */
  variables?(): Variables | undefined
  /** Called before a run is adopted that was never recorded, with those of its variables that it still shows. */
  onUnrecorded?(variables: Variables): Promise<void>
  /** Called instead of sending the stop signal, possibly repeatedly. Processes that remain afterwards are killed. */
  readonly stop?: (() => Promise<void>) | undefined
  /** Returns the cause of an unexpected exit, if known. */
  exitCause?(): Promise<ExitCause | undefined>
  /** Absent if the program is restarted after every exit. */
  readonly ending?: EndingPolicy | undefined
}

/** A supervised program. */
export interface Program extends Pick<ProgramLog, 'beginTrial' | 'endTrial'> {
  /** Whether a run was started and not stopped, also by an earlier daemon. */
  isRecorded(): boolean
  /**
   * Adopts the program if it is still running from before a daemon restart, and starts it otherwise. A running program
   * whose working directory differs from that in `spec` is stopped and replaced.
   */
  adoptOrStart(spec: ProgramSpec, grace: number): Promise<void>
  /** The variables of the program that an earlier daemon left running. */
  leftoverVariables(): Promise<Variables | undefined>
  /** Stops any program that an earlier daemon left running. `spec`, if known, provides the stop method. */
  endLeftover(grace: number, spec?: ProgramSpec): Promise<void>
  /** Resolves when the program runs, or when its first start has failed and a retry is scheduled. */
  start(spec: ProgramSpec): Promise<void>
  /** Sends the stop signal, then SIGKILL after `grace` milliseconds. Resolves when no process is left. */
  stop(grace: number): Promise<void>
  /** Stops supervising and leaves the program running. */
  release(): Promise<void>
  /** The processes of the current run. */
  processes(): Promise<readonly ProcessInfo[]>
  /** The last `bytes` bytes of output, across runs. */
  output(bytes: number, redact?: Redact): Promise<string>
  /** Like `output`, but only from the runs since the last `start`. */
  outputSinceStart(bytes: number, redact?: Redact): Promise<string>
  /** `run` increases with each start of the program. */
  state(): ProgramState & { readonly run: number; readonly cwd: string | undefined }
}

interface ProgramInit {
  readonly directory: string
  readonly colour?: Colour
  readonly files?: SparedFiles | undefined
  readonly random: Random
  readonly now: () => number
  readonly log: Logger
  readonly onChange: () => void
}

/**
 * Runs a program under the supervisor state machine. The program has its own session, and another process writes its
 * log, so it outlives the daemon. The program's pid is saved to disk, so that a restarted daemon can adopt it.
 */
export function createProgram(init: ProgramInit): Program {
  const { directory, colour = 'blue', log, now } = init
  const machine = createSupervisor(init.random)
  const output = createProgramLog(directory, log, colour)
  const status = new ExitStatus(directory, colour)
  const life = new AbortController()
  const recovery = createRunRecovery(directory, colour, init.files, life.signal, log)
  const runs = new RunTracker({
    directory,
    isRunning: () => machine.view().state === 'running',
    signal: life.signal,
    log,
  })
  const waiters = createWaiters()
  const timer = createWakeTimer(now, () => input({ type: 'wake' }))
  let spec: ProgramSpec | undefined
  /** Resolves when the last crashed run has no process left, and its output is in the log. */
  let flushed = Promise.resolve()
  /** The log's position at the last `start`. What precedes it was written by another release, or before a restart. */
  let outputFrom = Promise.resolve(0)
  let lastGrace = DEFAULT_STOP_TIMEOUT_MS

  const input = (next: SupervisorInput): void => {
    if (life.signal.aborted) return
    for (const effect of machine.step(millis(now()), next)) perform(effect)
  }

  const perform = (effect: SupervisorEffect): void => {
    switch (effect.type) {
      case 'spawn':
        return runs.own(launch(effect.run, spec!))
      case 'terminate':
        return runs.own(runs.terminate(spec?.stop).then(() => input({ type: 'gone', run: effect.run })))
      case 'kill':
        return runs.kill(effect.run)
      case 'sweep':
        runs.beginSweep(effect.run, spec?.stopTimeout ?? lastGrace)
        flushed = flush()
        return
      case 'wakeAt':
        return timer.set(effect.at)
      case 'changed':
        return changed()
      default:
        return effect satisfies never
    }
  }

  const flush = async (): Promise<void> => {
    await runs.sweep?.done
    if (!life.signal.aborted) await output.close().catch(err => log.error({ err }, "cannot close the program's log"))
  }

  const changed = (): void => {
    const { state, reason } = machine.view()
    if (state === 'backoff' || state === 'failed') log.warn(reason)
    else log.info({ pid: runs.pid }, reason)
    init.onChange()
    waiters.recheck()
  }

  const launch = async (run: number, next: ProgramSpec): Promise<void> => {
    // Keep the previous run's record until all its processes are gone.
    await flushed
    const from = await outputFrom
    if (life.signal.aborted) return
    if (machine.view().state === 'stopping') return input({ type: 'ended', run, why: 'it was stopped' })
    const name = newRunName(directory, colour)
    const invocation = async (): Promise<Invocation> => {
      const invoked = await next.invocation()
      await recovery.begin(name, next.cwd, detailsOf(next))
      return invoked
    }
    const spawned = await spawnRun(name, { ...next, invocation }, directory, { output, status })
    if ('why' in spawned) return input({ type: 'ended', run, ...spawned })
    const { process, ended } = spawned
    runs.track(run, name, process, next.stopMethod)
    await recovery.recordRun(name, next.cwd, process, { ...detailsOf(next), outputFrom: from })
    input({ type: 'spawned', run })
    void ended.then(ending => exited(run, ending))
  }

  const exited = async (run: number, found: Ending): Promise<void> => {
    const isUnasked = (): boolean =>
      machine.view().state === 'running' && machine.view().run === run && !life.signal.aborted
    const detached = found.code === 0 && isUnasked() && (await runs.processes().catch(() => [])).length > 0
    const cause = isUnasked() ? await spec?.exitCause?.().catch(() => undefined) : undefined
    const ending = { ...found, detached, ...(cause && { cause, why: `out of memory, ${found.why}` }) }
    const outcome = isUnasked() ? await spec?.ending?.exited(ending) : undefined
    if (isUnasked()) await status.clear()
    input({ type: 'ended', run, ...ending, outcome })
  }

  /** Returns how a run ended that was not a child of this daemon. */
  const reportedEnding = async (): Promise<Ending | undefined> => {
    const code = await status.read().catch(() => undefined)
    return code === undefined ? undefined : endingOf(code, null)
  }

  /** Adopts a process that an earlier daemon started, and tracks it as the current run. */
  const adopt = ({ run: name, process, stopMethod }: RunDetails & { run: string; process: ProcessIdentity }): void => {
    const run = machine.view().run + 1
    runs.track(run, name, process, stopMethod ?? spec?.stopMethod)
    input({ type: 'adopt' })
    const onGone = async (): Promise<void> => exited(run, (await reportedEnding()) ?? { why: 'it is gone' })
    runs.own(runs.watch(run, process, () => void onGone()))
  }

  const tail = async (bytes: number, redact: Redact | undefined, from: number): Promise<string> => {
    await unlessAborted(flushed, timeLimit(FLUSH_WAIT_MS))
    return output.tail(bytes, redact, from)
  }

  const program: Program = {
    async adoptOrStart(next, grace) {
      lastGrace = grace
      const recorded = await recovery.variables()
      const found = await recovery.findRunning(grace, next.uid ?? process.getuid?.())
      if (found === undefined) {
        const ending = next.ending?.outcome() === undefined ? await reportedEnding() : undefined
        if (ending !== undefined) await next.ending?.exited({ ...ending, detached: recovery.foundOrphans() })
        return program.start(next)
      }
      if (found.cwd !== next.cwd) {
        await program.endLeftover(grace)
        return program.start(next)
      }
      spec = next
      outputFrom = Promise.resolve(found.outputFrom ?? 0)
      if (recorded === undefined) {
        if (found.variables !== undefined) await next.onUnrecorded?.(found.variables)
        await recovery.recordRun(found.run, found.cwd, found.process, detailsOf(next))
      }
      await output.adopt(found.process.pid)
      log.info({ pid: found.process.pid }, 'adopted the program that was running before fleetd restarted')
      adopt(found)
    },
    isRecorded: () => existsSync(join(directory, colouredName(colour, PROGRAM_FILE))),
    beginTrial: output.beginTrial,
    endTrial: output.endTrial,
    leftoverVariables: recovery.variables,
    async endLeftover(grace, known) {
      lastGrace = grace
      spec = known
      const found = await recovery.findRunning(grace)
      if (found === undefined) return
      await output.adopt(found.process.pid)
      adopt(found)
      await program.stop(grace)
    },
    async start(next) {
      spec = next
      const outcome = next.ending?.outcome()
      if (outcome !== undefined) return input({ type: 'skip', outcome })
      outputFrom = output.end().catch(() => 0)
      input({ type: 'start' })
      await waiters.until(() => life.signal.aborted || !['starting', 'stopping'].includes(machine.view().state))
    },
    async stop(grace) {
      lastGrace = grace
      if (spec?.ending !== undefined) await status.clear()
      const hurry = setTimeout(() => runs.sweep?.processes.kill(), grace)
      input({ type: 'stop', grace })
      await waiters.until(() => life.signal.aborted || machine.view().state === 'stopped')
      await flushed
      timer.cancel()
      clearTimeout(hurry)
      runs.forget()
      await Promise.all([output.close(), recovery.clear()])
    },
    async release() {
      // Let a pending start finish, so that the program's pid is on disk when the daemon restarts.
      await waiters.until(() => machine.view().state !== 'starting' || runs.sweep !== undefined)
      life.abort()
      timer.cancel()
      await runs.release()
      await output.release()
      await recovery.flush()
      waiters.recheck()
    },
    processes: () => runs.processes(),
    output: (bytes, redact) => tail(bytes, redact, 0),
    outputSinceStart: async (bytes, redact) => tail(bytes, redact, await outputFrom),
    state: () => {
      const { state, reason, run } = machine.view()
      const pid = state === 'running' || state === 'stopping' ? runs.pid : undefined
      return { state, reason, run, pid, cwd: spec?.cwd, lastExit: machine.lastExit() }
    },
  }
  return program
}

const endingOf = (code: number | null, signal: string | null): Ending => ({
  why: signal ?? `exit ${code}`,
  code: code ?? undefined,
  cause: BAD_COMMAND_CODES.includes(code ?? 0) ? 'bad-command' : undefined,
})

const detailsOf = (spec: ProgramSpec): RunDetails => ({ variables: spec.variables?.(), stopMethod: spec.stopMethod })

/**
 * Starts one run's process. Returns either the reason that it could not start, or the process and a promise of its exit
 * status (`ended`).
 */
async function spawnRun(
  name: string,
  { invocation, cwd, ending }: ProgramSpec,
  directory: string,
  { output, status }: { readonly output: ProgramLog; readonly status: ExitStatus },
): Promise<Ending | { process: ProcessIdentity; ended: Promise<Ending> }> {
  let child: ChildProcess
  let statusFile: FileHandle | undefined
  try {
    const { env, isolated, ...invoked } = await invocation()
    const environment = environmentWith({ ...env, [RUN_VARIABLE]: name }, isolated)
    statusFile = ending && (await status.create())
    const command = statusFile === undefined ? invoked.command : reportingExit(invoked.command)
    const spawn = await prepareSpawn({ ...invoked, command, cwd, env: environment })
    const log = await output.open(invoked.account?.uid)
    child = withDescriptors({ name, directory, log, status: statusFile?.fd }, spawn)
  } catch (error) {
    return {
      why: (error as Error).message,
      cause: error instanceof MissingProgramError ? 'bad-command' : 'not-started',
    }
  } finally {
    // Do not wait, or the child could exit before anything listens for that.
    void statusFile?.close().catch(() => undefined)
  }
  child.unref()
  const ended = new Promise<Ending>(resolve => {
    child.once('exit', (code, signal) => resolve(endingOf(code, signal)))
    child.once('error', error => resolve({ why: error.message, cause: 'not-started' }))
  })
  if (child.pid === undefined) return ended
  // The child is still in /proc even if it has exited, because Node cannot reap it until this code yields.
  const process = { pid: child.pid, startTime: processInfo(child.pid)?.startTime ?? '' }
  return { process, ended }
}

/** Waits for conditions, which are evaluated again on each `recheck`. */
function createWaiters() {
  const waiting = new Set<() => void>()
  return {
    until: (done: () => boolean): Promise<void> =>
      new Promise(resolve => {
        const recheck = (): void => {
          if (!done()) return
          waiting.delete(recheck)
          resolve()
        }
        waiting.add(recheck)
        recheck()
      }),
    recheck(): void {
      for (const recheck of [...waiting]) recheck()
    },
  }
}
