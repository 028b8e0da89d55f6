import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { millis, type Random } from '../../../protocol/index.ts'
import type { Shell } from '../../base/command.ts'
import { environmentWith } from '../../base/environment.ts'
import type { Redact } from '../../base/redaction.ts'
import { isAlive, type ProcessIdentity } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { ProgramState } from './driver.ts'
import { LOG_FILE } from './log-view.ts'
import { processInfo } from './process-table.ts'
import { createProgramLog } from './program-log.ts'
import { createProgramRecord } from './program-record.ts'
import { RUN_VARIABLE, withDescriptors } from './run-markers.ts'
import { RunProcesses } from './run-processes.ts'
import { createSupervisor, type SupervisorEffect, type SupervisorInput } from './supervisor.ts'

/** How often a process that is not our child, and so sends no exit event, is looked at. Milliseconds. */
const ADOPTED_POLL = 250
/** The waits between the scans of a new run. They find unmarked children while those still have a parent. */
const EARLY_SCANS_MS = [500, 4_500, 25_000]
const DEFAULT_STOP_TIMEOUT_MS = 10_000

export interface Invocation extends Pick<Shell, 'env' | 'isolated' | 'account'> {
  /** The program and its arguments. */
  readonly command: readonly string[]
}

export interface ProgramSpec {
  readonly cwd: string
  /** Milliseconds between SIGTERM and SIGKILL for what a crash leaves behind. The default is the last `grace`. */
  readonly stopTimeout?: number
  /** Called before each start. If it rejects, the start has failed and is retried. */
  invocation(): Promise<Invocation>
}

/** One program of this host and its watch. */
export interface Program {
  /** Takes over the program that an earlier daemon left running in the directory, or starts it; one from another directory is ended first. */
  adoptOrStart(spec: ProgramSpec, grace: number): Promise<void>
  /** Ends what an earlier daemon left running, where nothing is to run. */
  endLeftover(grace: number): Promise<void>
  /** Resolves when it runs, or its first try has failed and it will be tried again. */
  start(spec: ProgramSpec): Promise<void>
  /** SIGTERM to all its processes, after `grace` milliseconds SIGKILL. Resolves when none is left. */
  stop(grace: number): Promise<void>
  /** Ends the watch and leaves the program be. */
  release(): Promise<void>
  /** The end of what it and those before it have written, at most so many bytes. */
  output(bytes: number, redact?: Redact): Promise<string>
  /** `run` tells one start of the program from the next. */
  state(): ProgramState & { readonly run: number; readonly cwd: string | undefined }
}

interface Live {
  readonly run: number
  readonly process: ProcessIdentity
  readonly processes: RunProcesses
}

/**
 * Carries out what the supervisor machine decides. The program leads a process group of its own and writes to a file, so that
 * it outlives this daemon; which process it is stands on disk.
 */
export function createProgram(init: {
  readonly directory: string
  readonly random: Random
  readonly now: () => number
  readonly log: Logger
  readonly onChange: () => void
}): Program {
  const { directory, log, now } = init
  const machine = createSupervisor(init.random)
  const record = createProgramRecord(join(directory, 'program.json'))
  const logFile = join(directory, LOG_FILE)
  const output = createProgramLog(logFile, log)
  const life = new AbortController()
  const tasks = new Set<Promise<void>>()
  const waiting = new Set<() => void>()
  let spec: ProgramSpec | undefined
  let live: Live | undefined
  let timer: NodeJS.Timeout | undefined
  let scanTimer: NodeJS.Timeout | undefined
  let lastGrace = DEFAULT_STOP_TIMEOUT_MS
  /** While what a crashed run has left behind is being ended. */
  let sweep: { readonly processes: RunProcesses; readonly done: Promise<void> } | undefined

  const input = (next: SupervisorInput): void => {
    if (life.signal.aborted) return
    for (const effect of machine.step(millis(now()), next)) perform(effect)
  }

  /** Owns a promise until it has ended, so that `release` can wait for it. */
  const own = (work: Promise<void>): void => {
    const task = work
      .catch(error => log.error({ err: error }, 'a step of the supervisor failed in a way that it should not'))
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
        clearTimeout(timer)
        timer = setTimeout(() => input({ type: 'wake' }), Math.max(0, effect.at - now()))
        return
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
    for (const look of [...waiting]) look()
  }

  const settled = (done: () => boolean): Promise<void> =>
    new Promise(resolve => {
      const look = (): void => {
        if (!done()) return
        waiting.delete(look)
        resolve()
      }
      waiting.add(look)
      look()
    })

  const launch = async (run: number, { invocation, cwd }: ProgramSpec): Promise<void> => {
    // The record names the run before this one until nothing of that is left.
    await sweep?.done
    if (life.signal.aborted) return
    if (machine.view().state === 'stopping') return input({ type: 'ended', run, why: 'it was stopped' })
    const name = randomUUID()
    // A full disk must not keep the program down. Without a record a daemon that is killed could not adopt it: said, and risked.
    const recorded = (work: Promise<void>): Promise<void> =>
      work.catch(error => log.error({ err: error }, 'which process the program is could not be written down'))
    await recorded(record.begin(name, cwd))
    let child: ChildProcess
    try {
      const { command, env, isolated, account } = await invocation()
      const [file, ...args] = command
      child = withDescriptors({ name, directory, log: await output.open(account?.uid) }, stdio =>
        spawn(file!, args, {
          cwd,
          env: environmentWith({ ...env, [RUN_VARIABLE]: name }, isolated),
          uid: account?.uid,
          gid: account?.gid,
          stdio,
          detached: true,
        }),
      )
    } catch (error) {
      return input({ type: 'ended', run, why: (error as Error).message })
    }
    child.unref()
    const ended = new Promise<string>(resolve => {
      child.once('exit', (code, signal) => resolve(signal ?? `exit ${code}`))
      child.once('error', error => resolve(error.message))
    })
    if (child.pid === undefined) return input({ type: 'ended', run, why: await ended })
    // Even if it has ended, it is not collected before the event loop turns.
    const process = { pid: child.pid, startTime: processInfo(child.pid)?.startTime ?? '' }
    const { processes } = track(run, name, process)
    await recorded(record.complete(name, cwd, process))
    input({ type: 'spawned', run })
    void ended.then(async why => {
      const isUnasked = why === 'exit 0' && machine.view().state === 'running'
      const detached = isUnasked && (await processes.scan().catch(() => [])).length > 0
      input({ type: 'ended', run, why, detached })
    })
  }

  const track = (run: number, name: string, process: ProcessIdentity): Live => {
    const processes = new RunProcesses({ name, logFile, leader: process })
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
    await live?.processes.end(life.signal)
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
      await pause(ADOPTED_POLL, life.signal)
    }
  }

  /** Makes a process from before this daemon the present run. */
  const adopt = ({ run: name, process }: { run: string; process: ProcessIdentity }): void => {
    const adopted = track(machine.view().run + 1, name, process)
    input({ type: 'adopt' })
    own(watch(adopted))
  }

  /** The program that an earlier daemon left running. If it is gone, what it had started is ended. */
  const recover = async (grace: number): ReturnType<typeof record.find> => {
    lastGrace = grace
    const found = await record.find()
    const last = found === undefined ? await record.last() : undefined
    if (last === undefined) return found
    const orphans = new RunProcesses({ name: last.run, logFile, leader: last.process ?? undefined, isOrphaned: true })
    const pids = (await orphans.scan()).map(({ pid }) => pid)
    if (pids.length === 0) return undefined
    log.warn({ pids }, 'the program is gone, and what it had started still runs: that is ended first')
    await orphans.endWithin(grace, life.signal)
    return undefined
  }

  const program: Program = {
    async adoptOrStart(next, grace) {
      const found = await recover(grace)
      if (found === undefined) return program.start(next)
      if (found.cwd !== next.cwd) {
        await program.endLeftover(grace)
        return program.start(next)
      }
      spec = next
      output.watch()
      log.info({ pid: found.process.pid }, 'the program still runs from before this daemon')
      adopt(found)
    },
    async endLeftover(grace) {
      const found = await recover(grace)
      if (found === undefined) return
      adopt(found)
      await program.stop(grace)
    },
    async start(next) {
      spec = next
      output.watch()
      input({ type: 'start' })
      await settled(() => life.signal.aborted || !['starting', 'stopping'].includes(machine.view().state))
    },
    async stop(grace) {
      lastGrace = grace
      const hurry = setTimeout(() => sweep?.processes.kill(), grace)
      input({ type: 'stop', grace })
      await settled(() => life.signal.aborted || machine.view().state === 'stopped')
      await sweep?.done
      for (const each of [hurry, timer, scanTimer]) clearTimeout(each)
      live = undefined
      await Promise.all([output.unwatch(), life.signal.aborted ? undefined : record.clear()])
    },
    async release() {
      // A start that is under way comes to its end first, so that the next daemon finds its pid on disk.
      await settled(() => machine.view().state !== 'starting' || sweep !== undefined)
      life.abort()
      clearTimeout(timer)
      clearTimeout(scanTimer)
      await Promise.all([...tasks, output.unwatch()])
      for (const look of [...waiting]) look()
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
