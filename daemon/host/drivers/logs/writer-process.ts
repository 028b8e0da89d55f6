import { closeSync, existsSync, openSync, realpathSync } from 'node:fs'
import type { Logger } from 'pino'
import { untilNextSecondMs } from '../../../base/every.ts'
import { isAlive, type ProcessIdentity } from '../../../base/state/index.ts'
import { pause, timeLimit, unlessAborted } from '../../../base/time-limit.ts'
import { findByEnvironment } from '../process/process-group.ts'
import { leadsTo, processInfo, sendSignal, userOf } from '../process/process-table.ts'
import { requestCopy, startSharedWriter, useSharedWriter } from './shared-writer.ts'
import { HANDOVER_SIGNAL, PIPE_VARIABLE, STAND_IN_NAME } from './stand-in.ts'

/** Limits the wait for the log writer to exit, because a stray child of the program can keep the pipe open. */
const DRAIN = { pollMs: 2, timeoutMs: 2_000 }
/** How long a program's start waits for the log writer. After that the program starts, and the pipe keeps its output. */
const START_WAIT_MS = 2_000

/** Finds a pipe's log writer. Checks its user and input too, because any process can set PIPE_VARIABLE. */
const findWriter = (pipe: string): Promise<ProcessIdentity | undefined> =>
  findByEnvironment(
    PIPE_VARIABLE,
    pipe,
    async pid => (await userOf(pid)) === process.getuid?.() && leadsTo(pid, 'fd/0', pipe),
  )

/**
 * Keeps exactly one log writer reading a pipe. The process that it watches outlives the daemon, and exits at end of
 * input: it is the pipe's stand-in (stand-in.ts), or a writer that fleetd 0.3 started for this pipe alone.
 */
export class WriterProcess {
  private process: ProcessIdentity | undefined
  /** Whether `process` was started during the current supervision, and so belongs to this daemon's log writer. */
  private isOwn = false
  private supervision: { readonly stop: AbortController; readonly done: Promise<void> } | undefined

  constructor(
    private readonly pipe: string,
    private readonly logFile: string,
    private readonly trialLog: string,
    private readonly log: Logger,
  ) {}

  /** Adopts or starts the log writer, and restarts it whenever it exits, until `release` is called. */
  async supervise({ isNewRun }: { readonly isNewRun: boolean }): Promise<void> {
    // Hold the pipe open, so that the log writer sees no end of input and buffered output is not discarded.
    const held = openSync(this.pipe, 'r+')
    const stop = new AbortController()
    const leave = useSharedWriter()
    this.isOwn = false
    const started = this.ensureRunning(isNewRun)
    const done = started
      .then(() => this.watch(stop.signal))
      .finally(() => {
        leave()
        closeSync(held)
      })
    this.supervision = { stop, done }
    await unlessAborted(started, timeLimit(START_WAIT_MS))
  }

  async release(): Promise<void> {
    this.supervision?.stop.abort()
    await this.supervision?.done
    this.supervision = undefined
  }

  /** Waits for the log writer to drain the pipe and exit. Call after `release`, once the program has exited. */
  async drained(): Promise<void> {
    const signal = timeLimit(DRAIN.timeoutMs)
    while (!signal.aborted && (await this.isRunning())) await pause(DRAIN.pollMs, signal)
  }

  /**
   * Restarts the log writer whenever it exits. The pipe buffers output meanwhile; if it fills up, the program blocks.
   */
  private async watch(signal: AbortSignal): Promise<void> {
    for (await pause(untilNextSecondMs(), signal); !signal.aborted; await pause(untilNextSecondMs(), signal)) {
      if (!(await this.isRunning()))
        this.log.warn("the process that writes the program's log is not running; starting it again")
      else if (this.isDueForHandover()) await this.askForHandover(signal)
      else continue
      await this.ensureRunning(false)
    }
  }

  /**
   * An earlier daemon's log writer gives up its pipes, so that it exits and a host is left with one, of this version. A
   * pipe on trial stays, because its writer holds back unfinished lines. A writer of fleetd 0.3 cannot be asked.
   */
  private isDueForHandover(): boolean {
    return !this.isOwn && processInfo(this.process!.pid)?.name === STAND_IN_NAME && !existsSync(this.trialLog)
  }

  private async askForHandover(signal: AbortSignal): Promise<void> {
    try {
      // The earlier writer keeps the pipe until the new one is known to work.
      await unlessAborted(startSharedWriter(), signal)
      if (signal.aborted || !(await this.isRunning())) return
      sendSignal(this.process!.pid, HANDOVER_SIGNAL)
      await this.drained()
    } catch (error) {
      this.log.error({ err: error }, "cannot start the process that writes the program's log")
    }
  }

  private async isRunning(): Promise<boolean> {
    return this.process !== undefined && isAlive(this.process)
  }

  /** Adopts or starts the log writer if none is running. Never rejects, since `watch` retries. */
  private async ensureRunning(isNewRun: boolean): Promise<void> {
    try {
      if (await this.isRunning()) return
      const pipe = realpathSync(this.pipe)
      // The first time, look for a writer left by an earlier daemon.
      this.process = this.process === undefined ? await findWriter(pipe) : undefined
      if (this.process !== undefined) return
      const trialLog = existsSync(this.trialLog) ? this.trialLog : undefined
      this.process = await requestCopy({ pipe, log: this.logFile, trialLog, isNewRun })
      this.isOwn = true
    } catch (error) {
      this.log.error({ err: error }, "cannot start the process that writes the program's log")
    }
  }
}
