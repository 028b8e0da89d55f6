import { closeSync, existsSync, openSync, realpathSync } from 'node:fs'
import type { Logger } from 'pino'
import { untilNextSecondMs } from '../../../base/every.ts'
import { identify, isAlive, type ProcessIdentity } from '../../../base/state/index.ts'
import { pause, timeLimit } from '../../../base/time-limit.ts'
import { spawnHelper } from '../process/helper.ts'
import { findByEnvironment } from '../process/process-group.ts'
import { leadsTo, userOf } from '../process/process-table.ts'

/** The environment variable by which a restarted daemon finds the log writer, without needing a record on disk. */
const PIPE_VARIABLE = 'FLEET_LOG_PIPE'

/** Limits the wait for the log writer to exit, because a stray child of the program can keep the pipe open. */
const DRAIN = { pollMs: 2, timeoutMs: 2_000 }

/** Finds a pipe's log writer. Checks its user and input too, because any process can set PIPE_VARIABLE. */
const findWriter = (pipe: string): Promise<ProcessIdentity | undefined> =>
  findByEnvironment(
    PIPE_VARIABLE,
    pipe,
    async pid => (await userOf(pid)) === process.getuid?.() && leadsTo(pid, 'fd/0', pipe),
  )

/** Keeps exactly one log writer reading a pipe. The writer outlives the daemon, and exits at end of input. */
export class WriterProcess {
  private process: ProcessIdentity | undefined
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
    const started = this.ensureRunning(isNewRun)
    const done = started.then(() => this.watch(stop.signal)).finally(() => closeSync(held))
    this.supervision = { stop, done }
    await started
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
      if (await this.isRunning()) continue
      this.log.warn("the process that writes the program's log is not running; starting it again")
      await this.ensureRunning(false)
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
      this.process ??= await this.start(pipe, isNewRun)
    } catch (error) {
      this.log.error({ err: error }, "cannot start the process that writes the program's log")
    }
  }

  private async start(pipe: string, isNewRun: boolean): Promise<ProcessIdentity | undefined> {
    const input = openSync(pipe, 'r')
    try {
      const trial = existsSync(this.trialLog) ? ['--trial', this.trialLog] : []
      const args = [this.logFile, ...(isNewRun ? ['--new-run'] : []), ...trial]
      const child = await spawnHelper('fleetd-log-writer.js', args, { [PIPE_VARIABLE]: pipe }, [
        input,
        'ignore',
        'ignore',
      ])
      return await identify(child.pid!)
    } finally {
      closeSync(input)
    }
  }
}
