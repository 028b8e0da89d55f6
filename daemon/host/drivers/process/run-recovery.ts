import { join } from 'node:path'
import type { Logger } from 'pino'
import type { ProcessIdentity, SparedFiles } from '../../../base/state/index.ts'
import { type Colour, colouredName } from './colours.ts'
import {
  createProgramRecord,
  PROGRAM_FILE,
  type ProgramRecord,
  type RunDetails,
  type Variables,
} from './program-record.ts'
import { RunProcesses } from './run-processes.ts'
import { findUnrecordedRun } from './unrecorded-run.ts'

/** Records each run on disk, and finds it again after the daemon has restarted. */
export interface RunRecovery {
  /** Call before the run is spawned. */
  begin(name: string, cwd: string, details: RunDetails): Promise<unknown>
  recordRun(name: string, cwd: string, process: ProcessIdentity, details?: RunDetails): Promise<void>
  /** Returns the host variables recorded for the run that an earlier daemon left running. */
  variables(): Promise<Variables | undefined>
  /** Tries again to record the current run, if that failed. */
  flush(): Promise<void>
  clear(): Promise<void>
  findRunning(grace: number, uid?: number): ReturnType<ProgramRecord['find']>
  /** Whether `findRunning` had to stop processes that the program had left behind. */
  foundOrphans(): boolean
}

export function createRunRecovery(
  directory: string,
  colour: Colour,
  files: SparedFiles | undefined,
  signal: AbortSignal,
  log: Logger,
): RunRecovery {
  const record = createProgramRecord(join(directory, colouredName(colour, PROGRAM_FILE)), files)
  /** Retries saving the current run's record. Set only after a failed save. */
  let recordAgain: (() => Promise<void>) | undefined
  let foundOrphans = false

  /** Returns whether a write succeeded. Errors are only logged, so that a program can still start on a full disk. */
  const recorded = (work: Promise<void>): Promise<boolean> =>
    work.then(
      () => true,
      error => {
        log.error(
          { err: error },
          "failed to record the program's pid; if fleetd restarts, it will have to search for the process",
        )
        return false
      },
    )
  const recordRun = async (
    name: string,
    cwd: string,
    process: ProcessIdentity,
    details?: RunDetails,
  ): Promise<void> => {
    const isRecorded = await recorded(record.complete(name, cwd, process, details))
    recordAgain = isRecorded ? undefined : () => recordRun(name, cwd, process, details)
  }

  /** Finds the program that an earlier daemon left running. If it has exited, stops its orphaned children. */
  const recover = async (grace: number): ReturnType<typeof record.find> => {
    const found = await record.find()
    const last = found === undefined ? await record.last() : undefined
    if (last === undefined) return found
    const { run: name, process, stopMethod } = last
    const orphans = new RunProcesses({ name, directory, leader: process ?? undefined, isOrphaned: true, stopMethod })
    const pids = (await orphans.scan()).map(({ pid }) => pid)
    if (pids.length === 0) return undefined
    foundOrphans = true
    log.warn({ pids }, 'the program exited and left child processes running; stopping them before continuing')
    await orphans.endWithin(grace, signal)
    return undefined
  }

  const findRunning = async (grace: number, uid?: number): ReturnType<typeof record.find> => {
    const known = await recover(grace)
    if (known !== undefined) return known
    const found = await findUnrecordedRun(directory, colour, await record.name(), uid)
    if (found !== undefined) await recordRun(found.run, found.cwd, found.process, { variables: found.variables })
    return found
  }

  return {
    begin: (name, cwd, details) => recorded(record.begin(name, cwd, details)),
    recordRun,
    variables: async () => (await record.find())?.variables,
    flush: async () => recordAgain?.(),
    async clear() {
      recordAgain = undefined
      if (!signal.aborted) await record.clear()
    },
    findRunning,
    foundOrphans: () => foundOrphans,
  }
}
