import type { Logger } from 'pino'
import { isOutOfDescriptors } from '../../../base/descriptors.ts'
import { isAlive, type ProcessIdentity } from '../../../base/state/index.ts'
import { pause, timeLimit } from '../../../base/time-limit.ts'
import type { ProcessInfo } from './process-table.ts'
import { RunProcesses } from './run-processes.ts'
import type { StopMethod } from './stop-order.ts'

/** How often to check whether an adopted process has exited. Node emits exit events only for the daemon's children. */
const ADOPTED_POLL_MS = 250
/** How long to wait for the container engine's client to exit after a stop, and how often to repeat the stop. */
const CLIENT_EXIT_MS = 20_000
const STOP_RETRY_MS = 1_000
/**
 * The delays between scans for the processes of a newly started program. A child that has dropped its inherited markers
 * (see run-markers.ts) can be traced only through its parent, so a scan must find it before the parent exits.
 */
const EARLY_SCANS_MS = [500, 4_500, 25_000]

interface RunTrackerInit {
  readonly directory: string
  readonly isRunning: () => boolean
  readonly signal: AbortSignal
  readonly log: Logger
}

/** Tracks and stops the processes of the program's current run, and owns the related background tasks. */
export class RunTracker {
  private readonly tasks = new Set<Promise<void>>()
  private live: { readonly run: number; readonly pid: number; readonly processes: RunProcesses } | undefined
  private scanTimer: NodeJS.Timeout | undefined
  /** Set while the processes that a crashed run left behind are being stopped. */
  sweep: { readonly processes: RunProcesses; readonly done: Promise<void> } | undefined

  constructor(private readonly init: RunTrackerInit) {}

  get pid(): number | undefined {
    return this.live?.pid
  }

  async processes(): Promise<readonly ProcessInfo[]> {
    return (await this.live?.processes.scan()) ?? []
  }

  /** Makes `release` wait for this work. */
  own(work: Promise<void>): void {
    const task = work
      .catch(error => this.init.log.error({ err: error }, 'unexpected error in the program supervisor'))
      .finally(() => this.tasks.delete(task))
    this.tasks.add(task)
  }

  track(run: number, name: string, leader: ProcessIdentity, stopMethod: StopMethod | undefined): RunProcesses {
    const processes = new RunProcesses({ name, directory: this.init.directory, leader, stopMethod })
    this.scanAfter(processes, EARLY_SCANS_MS)
    this.live = { run, pid: leader.pid, processes }
    return processes
  }

  /** Polls an adopted process, and calls `onGone` when it exits. Stops polling once `run` is no longer current. */
  async watch(run: number, process: ProcessIdentity, onGone: () => void): Promise<void> {
    while (!this.init.signal.aborted && this.live?.run === run) {
      if (!(await isAlive(process))) return onGone()
      await pause(ADOPTED_POLL_MS, this.init.signal)
    }
  }

  /** Stops the current run by calling `stop`. Falls back to signals if `stop` is absent or fails. */
  async terminate(stop?: () => Promise<void>): Promise<void> {
    const processes = this.live?.processes
    if (processes === undefined) return
    try {
      if (stop !== undefined) await this.stopThroughRuntime(processes, stop)
    } catch (error) {
      this.init.log.warn(
        { err: error },
        'cannot stop the program through its runtime; sending signals to its processes instead',
      )
    }
    await this.end(processes)
  }

  /**
   * Repeats `stop` until the engine's client exits, because `stop` has no effect on a container that is still starting.
   * Signalling the client instead could interrupt podman while it sets up or removes a network, leaving stale NAT rules
   * that make the next container's ports unreachable.
   */
  private async stopThroughRuntime(processes: RunProcesses, stop: () => Promise<void>): Promise<void> {
    await stop()
    const limit = timeLimit(CLIENT_EXIT_MS, this.init.signal)
    while (!(await processes.exitsWithin(STOP_RETRY_MS, limit)) && !limit.aborted) await stop()
    processes.kill()
  }

  private async end(processes: RunProcesses): Promise<void> {
    await processes.end(this.init.signal).catch(async error => {
      if (!isOutOfDescriptors(error)) throw error
      await pause(ADOPTED_POLL_MS, this.init.signal)
      return this.end(processes)
    })
  }

  kill(run: number): void {
    if (this.live?.run === run) this.live.processes.kill()
  }

  beginSweep(run: number, grace: number): void {
    if (this.live?.run !== run) return
    const { processes } = this.live
    const done = processes
      .endWithin(grace, this.init.signal)
      .catch(error =>
        this.init.log.error({ err: error }, 'cannot stop the child processes that remained after the program exited'),
      )
      .finally(() => {
        this.sweep = undefined
      })
    this.sweep = { processes, done }
    this.own(done)
  }

  forget(): void {
    clearTimeout(this.scanTimer)
    this.live = undefined
  }

  async release(): Promise<void> {
    clearTimeout(this.scanTimer)
    await Promise.all(this.tasks)
  }

  private scanAfter(processes: RunProcesses, [wait, ...later]: readonly number[]): void {
    clearTimeout(this.scanTimer)
    if (wait === undefined) return
    this.scanTimer = setTimeout(() => {
      if (this.init.isRunning()) this.own(processes.scan().then(() => undefined))
      this.scanAfter(processes, later)
    }, wait).unref()
  }
}
