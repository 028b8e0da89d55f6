import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { millis, type Random } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { isOutOfDescriptors } from '../../../base/descriptors.ts'
import { environmentWith } from '../../../base/environment.ts'
import type { Redact } from '../../../base/redaction.ts'
import { type Launch, prepareSpawn } from '../../../base/spawn.ts'
import { isAlive, type ProcessIdentity, type SparedFiles } from '../../../base/state/index.ts'
import { pause } from '../../../base/time-limit.ts'
import { createWakeTimer } from '../../../base/wake-timer.ts'
import type { ProgramState } from '../driver.ts'
import { createProgramLog } from '../logs/program-log.ts'
import { processInfo } from './process-table.ts'
import { createProgramRecord } from './program-record.ts'
import { RUN_VARIABLE, withDescriptors } from './run-markers.ts'
import { RunProcesses } from './run-processes.ts'
import { createSupervisor, type SupervisorEffect, type SupervisorInput } from './supervisor.ts'
import { findUnrecordedRun, newRunName } from './unrecorded-run.ts'

/** How often an adopted process is polled. It is not our child, so it sends no exit event. */
const ADOPTED_POLL_MS = 250
/** The waits between the scans of a new run. They find unmarked children while those still have a parent. */
const EARLY_SCANS_MS = [500, 4_500, 25_000]
const DEFAULT_STOP_TIMEOUT_MS = 10_000

export type Invocation = Pick<Shell, 'env' | 'isolated'> & Omit<Launch, 'env' | 'cwd'>

export interface ProgramSpec {
  readonly cwd: string
  /** Milliseconds between SIGTERM and SIGKILL for what a crash leaves behind. The default is the last `grace`. */
  readonly stopTimeout?: number
  /** The user that it is started as. Defaults to the daemon's. */
  readonly uid?: number | undefined
  /** Called before each start. If it rejects, the start has failed and is retried. */
  invocation(): Promise<Invocation>
}

/** A supervised program. */
export interface Program {
  /**
   * Adopts the program that an earlier daemon left running, or starts it. One from another directory is stopped first.
   */
  adoptOrStart(spec: ProgramSpec, grace: number): Promise<void>
  /** Stops whatever an earlier daemon left running, and starts nothing. */
  endLeftover(grace: number): Promise<void>
  /** Resolves when the program runs, or when its first start has failed and a retry is scheduled. */
  start(spec: ProgramSpec): Promise<void>
  /** SIGTERM to all its processes, after `grace` milliseconds SIGKILL. Resolves when none is left. */
  stop(grace: number): Promise<void>
  /** Stops supervising and leaves the program running. */
  release(): Promise<void>
  /** The last `bytes` bytes of output, across runs. */
  output(bytes: number, redact?: Redact): Promise<string>
  /** `run` increases with each start of the program. */
  state(): ProgramState & { readonly run: number; readonly cwd: string | undefined }
}

interface Live {
  readonly run: number
  readonly process: ProcessIdentity
  readonly processes: RunProcesses
}

/**
 * Performs the supervisor machine's effects. The program has a session and a log writer of its own, so it outlives
 * the daemon. Its pid is recorded on disk for the next daemon.
 */
export function createProgram(init: {
  readonly directory: string
  readonly files?: SparedFiles | undefined
  readonly random: Random
  readonly now: () => number
  readonly log: Logger
  readonly onChange: () => void
}): Program {
  const { directory, log, now } = init
  const machine = createSupervisor(init.random)
  const record = createProgramRecord(join(directory, 'program.json'), init.files)
  const output = createProgramLog(directory, log)
  const life = new AbortController()
  const tasks = new Set<Promise<void>>()
  const waiting = new Set<() => void>()
  let spec: ProgramSpec | undefined
  let live: Live | undefined
  const timer = createWakeTimer(now, () => input({ type: 'wake' }))
  /** Set while the current run is not on disk. */
  let recordAgain: (() => Promise<void>) | undefined
  let scanTimer: NodeJS.Timeout | undefined
  let lastGrace = DEFAULT_STOP_TIMEOUT_MS
  /** Set while the processes that a crashed run left behind are being stopped. */
  let sweep: { readonly processes: RunProcesses; readonly done: Promise<void> } | undefined

  const input = (next: SupervisorInput): void => {
    if (life.signal.aborted) return
    for (const effect of machine.step(millis(now()), next)) perform(effect)
  }

  /** Tracks background work, so that `release` can wait for it. */
  const own = (work: Promise<void>): void => {
    const task = work
      .catch(error => log.error({ err: error }, 'unexpected error in the program supervisor'))
      .finally(() => tasks.delete(task))
    tasks.add(task)
  }

  const perform = (effect: SupervisorEffect): void => {
    switch (effect.type) {
      case 'spawn':
        return own(launch(effect.run, spec!))
      case 'terminate':
        return own(terminate(effect.run))
      case 'kill':
        if (live?.run === effect.run) live.processes.kill()
        return
      case 'sweep':
        if (live?.run === effect.run) beginSweep(live.processes, spec?.stopTimeout ?? lastGrace)
        return
      case 'wakeAt':
        return timer.set(effect.at)
      case 'changed':
        return changed()
      default:
        return effect satisfies never
    }
  }

  const changed = (): void => {
    const { state, reason } = machine.view()
    if (state === 'backoff') log.warn(reason)
    else log.info({ pid: live?.process.pid }, reason)
    init.onChange()
    for (const recheck of [...waiting]) recheck()
  }

  const settled = (done: () => boolean): Promise<void> =>
    new Promise(resolve => {
      const recheck = (): void => {
        if (!done()) return
        waiting.delete(recheck)
        resolve()
      }
      waiting.add(recheck)
      recheck()
    })

  /** A full disk must not keep the program down. */
  const recorded = (work: Promise<void>): Promise<boolean> =>
    work.then(
      () => true,
      error => {
        log.error({ err: error }, "failed to record the program's pid; a restarted fleetd has to search for it")
        return false
      },
    )
  const recordRun = async (name: string, cwd: string, process: ProcessIdentity): Promise<void> => {
    const isRecorded = await recorded(record.complete(name, cwd, process))
    recordAgain = isRecorded ? undefined : () => recordRun(name, cwd, process)
  }

  const launch = async (run: number, { invocation, cwd }: ProgramSpec): Promise<void> => {
    // Keep the previous run's record until all its processes are gone.
    await sweep?.done
    if (life.signal.aborted) return
    if (machine.view().state === 'stopping') return input({ type: 'ended', run, why: 'it was stopped' })
    const name = newRunName(directory)
    await recorded(record.begin(name, cwd))
    let child: ChildProcess
    try {
      const { env, isolated, ...invoked } = await invocation()
      const environment = environmentWith({ ...env, [RUN_VARIABLE]: name }, isolated)
      const spawn = await prepareSpawn({ ...invoked, cwd, env: environment })
      child = withDescriptors({ name, directory, log: await output.open(invoked.account?.uid) }, spawn)
    } catch (error) {
      return input({ type: 'ended', run, why: (error as Error).message })
    }
    child.unref()
    const ended = new Promise<string>(resolve => {
      child.once('exit', (code, signal) => resolve(signal ?? `exit ${code}`))
      child.once('error', error => resolve(error.message))
    })
    if (child.pid === undefined) return input({ type: 'ended', run, why: await ended })
    // Even if the child has exited, it is not reaped before the event loop turns, so /proc still has it.
    const process = { pid: child.pid, startTime: processInfo(child.pid)?.startTime ?? '' }
    const { processes } = track(run, name, process)
    await recordRun(name, cwd, process)
    input({ type: 'spawned', run })
    void ended.then(async why => {
      const isUnasked = why === 'exit 0' && machine.view().state === 'running'
      const detached = isUnasked && (await processes.scan().catch(() => [])).length > 0
      input({ type: 'ended', run, why, detached })
    })
  }

  const track = (run: number, name: string, process: ProcessIdentity): Live => {
    const processes = new RunProcesses({ name, directory, leader: process })
    const scanAfter = ([wait, ...later]: readonly number[]): void => {
      clearTimeout(scanTimer)
      if (wait === undefined) return
      scanTimer = setTimeout(() => {
        if (machine.view().state === 'running') own(processes.scan().then(() => undefined))
        scanAfter(later)
      }, wait).unref()
    }
    scanAfter(EARLY_SCANS_MS)
    live = { run, process, processes }
    return live
  }

  const terminate = async (run: number): Promise<void> => {
    const end = async (): Promise<void> =>
      live?.processes.end(life.signal).catch(async error => {
        if (!isOutOfDescriptors(error)) throw error
        await pause(ADOPTED_POLL_MS, life.signal)
        return end()
      })
    await end()
    input({ type: 'gone', run })
  }

  const beginSweep = (processes: RunProcesses, grace: number): void => {
    const done = processes
      .endWithin(grace, life.signal)
      .catch(error => log.error({ err: error }, 'cannot end the processes that the program left behind'))
      .finally(() => {
        sweep = undefined
      })
    sweep = { processes, done }
    own(done)
  }

  /** Watches a process that is not our child. */
  const watch = async ({ run, process }: Live): Promise<void> => {
    while (!life.signal.aborted && live?.run === run) {
      if (!(await isAlive(process))) return input({ type: 'ended', run, why: 'it is gone' })
      await pause(ADOPTED_POLL_MS, life.signal)
    }
  }

  /** Makes a process that an earlier daemon started the current run. */
  const adopt = ({ run: name, process }: { run: string; process: ProcessIdentity }): void => {
    const adopted = track(machine.view().run + 1, name, process)
    input({ type: 'adopt' })
    own(watch(adopted))
  }

  /** Finds the program that an earlier daemon left running. If it has exited, stops its orphaned children. */
  const recover = async (grace: number): ReturnType<typeof record.find> => {
    lastGrace = grace
    const found = await record.find()
    const last = found === undefined ? await record.last() : undefined
    if (last === undefined) return found
    const orphans = new RunProcesses({ name: last.run, directory, leader: last.process ?? undefined, isOrphaned: true })
    const pids = (await orphans.scan()).map(({ pid }) => pid)
    if (pids.length === 0) return undefined
    log.warn({ pids }, 'the program exited and left child processes running; stopping them first')
    await orphans.endWithin(grace, life.signal)
    return undefined
  }

  const findRunning = async (grace: number, uid?: number): ReturnType<typeof record.find> => {
    const known = await recover(grace)
    if (known !== undefined) return known
    const found = await findUnrecordedRun(directory, await record.name(), uid)
    if (found !== undefined) await recordRun(found.run, found.cwd, found.process)
    return found
  }

  const program: Program = {
    async adoptOrStart(next, grace) {
      const found = await findRunning(grace, next.uid ?? process.getuid?.())
      if (found === undefined) return program.start(next)
      if (found.cwd !== next.cwd) {
        await program.endLeftover(grace)
        return program.start(next)
      }
      spec = next
      await output.adopt(found.process.pid)
      log.info({ pid: found.process.pid }, 'adopted the program that was running before fleetd restarted')
      adopt(found)
    },
    async endLeftover(grace) {
      const found = await findRunning(grace)
      if (found === undefined) return
      await output.adopt(found.process.pid)
      adopt(found)
      await program.stop(grace)
    },
    async start(next) {
      spec = next
      input({ type: 'start' })
      await settled(() => life.signal.aborted || !['starting', 'stopping'].includes(machine.view().state))
    },
    async stop(grace) {
      lastGrace = grace
      const hurry = setTimeout(() => sweep?.processes.kill(), grace)
      input({ type: 'stop', grace })
      await settled(() => life.signal.aborted || machine.view().state === 'stopped')
      await sweep?.done
      timer.cancel()
      for (const each of [hurry, scanTimer]) clearTimeout(each)
      live = undefined
      recordAgain = undefined
      await Promise.all([output.close(), life.signal.aborted ? undefined : record.clear()])
    },
    async release() {
      // Let a pending start finish, so that the next daemon finds its pid on disk.
      await settled(() => machine.view().state !== 'starting' || sweep !== undefined)
      life.abort()
      timer.cancel()
      clearTimeout(scanTimer)
      await Promise.all(tasks)
      await output.release()
      await recordAgain?.()
      for (const recheck of [...waiting]) recheck()
    },
    output: (bytes, redact) => output.tail(bytes, redact),
    state: () => {
      const { state, reason, run } = machine.view()
      const pid = state === 'running' || state === 'stopping' ? live?.process.pid : undefined
      return { state, reason, run, pid, cwd: spec?.cwd }
    },
  }
  return program
}
