import { execFile } from 'node:child_process'
import { constants, existsSync, openSync, realpathSync } from 'node:fs'
import { appendFile, chown, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Logger } from 'pino'
import { type Redact, redactEnd, SECRET_CONTEXT_BYTES } from '../../../base/redaction.ts'
import { type Colour, colouredName } from '../process/colours.ts'
import { isWrittenDirectly, watchDirectLog } from './legacy/direct-log.ts'
import { LOG_FILE, type LogView, withLog } from './log-view.ts'
import { LOG_MODE } from './log-writer.ts'
import { TRIAL_LOG } from './trial-log.ts'
import { WriterProcess } from './writer-process.ts'

export const PIPE_FILE = 'app.pipe'

/**
 * An open(2) flag that marks the output descriptor that fleetd passes to a program, so that the descriptor can be
 * recognised in /proc. The program cannot clear the flag, and a shell that opens the same file with `>>` does not set
 * it.
 */
export const INHERITED_FLAG = constants.O_NOFOLLOW

/** Routes a program's output through a named pipe to a separate process that writes the log. */
export interface ProgramLog {
  /**
   * Opens the output descriptor for a new run; the caller closes it. `uid` is the program's user, if that differs from
   * the daemon's.
   */
  open(uid?: number): Promise<number>
  /** Takes over the output of a program that an earlier daemon started. */
  adopt(pid: number): Promise<void>
  /** Waits until all of the program's output is in the log. Call this after the program has exited. */
  close(): Promise<void>
  /** Stops supervising the log writer, and leaves both the writer and the program running. */
  release(): Promise<void>
  /** Lets the next run write beside another instance, and keeps its own output apart (see trial-log.ts). */
  beginTrial(): Promise<void>
  /** Call once the other instance, or this one, has stopped. */
  endTrial(): Promise<void>
  /** Returns the position at which the next output will be written. */
  end(): Promise<number>
  /** Returns the last `bytes` bytes of the log, but none before position `from`. Empty if there is no log. On trial, reads the trial log. */
  tail(bytes: number, redact?: Redact, from?: number): Promise<string>
}

export function createProgramLog(directory: string, log: Logger, colour: Colour = 'blue'): ProgramLog {
  const path = join(directory, LOG_FILE)
  const pipe = join(directory, colouredName(colour, PIPE_FILE))
  const trialLog = join(directory, colouredName(colour, TRIAL_LOG))
  const writer = new WriterProcess(pipe, path, trialLog, log)
  let stopWatching: (() => Promise<void>) | undefined

  const release = async (): Promise<void> => {
    await Promise.all([writer.release(), stopWatching?.()])
    stopWatching = undefined
  }
  const close = async (): Promise<void> => {
    await release()
    await writer.drained()
  }

  return {
    release,
    close,
    async open(uid) {
      await close()
      if (!(await makePipe(pipe, log))) return openSync('/dev/null', 'w')
      // Create the file now, so that readers find it while the log writer is still starting.
      await appendFile(path, '', { mode: LOG_MODE }).catch(() => undefined)
      // Give the pipe to the program's user, because a program that opens /dev/stdout reopens the pipe and needs
      // permission to do so.
      if (process.geteuid?.() === 0)
        await chown(pipe, uid ?? 0, -1).catch(error =>
          log.warn(
            { err: error, pipe },
            "cannot change the owner of the program's output pipe; the program may be unable to open /dev/stdout",
          ),
        )
      await writer.supervise({ isNewRun: true })
      // Open read-write, so that if the log writer dies the program waits for a new writer instead of getting SIGPIPE.
      return openSync(realpathSync(pipe), constants.O_RDWR | INHERITED_FLAG)
    },
    async adopt(pid) {
      await release()
      if (existsSync(pipe) && !(await isWrittenDirectly(path, pid))) await writer.supervise({ isNewRun: false })
      else stopWatching = watchDirectLog(path, log)
    },
    end: () => withLog(path, view => view?.end ?? 0),
    beginTrial: () => writeFile(trialLog, '', { mode: LOG_MODE }),
    // A read-only disk refuses even to delete a file that is not there.
    endTrial: async () => (existsSync(trialLog) ? rm(trialLog, { force: true }) : undefined),
    tail(bytes, redact, position = 0) {
      const [file, from] = existsSync(trialLog) ? [trialLog, 0] : [path, position]
      return withLog(file, view =>
        view === undefined || view.end === from ? '' : tailOf(view, Math.min(bytes, lengthAfter(view, from)), redact),
      )
    },
  }
}

/** Creates the named pipe. Returns false on a disk error, which must not prevent the program from starting. */
async function makePipe(pipe: string, log: Logger): Promise<boolean> {
  try {
    if (!existsSync(pipe)) await promisify(execFile)('mkfifo', ['-m', '600', pipe])
    return true
  } catch (error) {
    // A shortage of memory, processes or descriptors is temporary, so fail this start and let the supervisor retry.
    if (/^E(AGAIN|NOMEM|[MN]FILE)$/.test(`${(error as NodeJS.ErrnoException).code}`)) throw error
    log.error({ err: error }, `cannot create ${pipe}; the program's output is discarded until it restarts`)
    return false
  }
}

/** A position past the end means that the log was deleted and has begun again. */
const lengthAfter = ({ end }: LogView, from: number): number => (from <= end ? end - from : end)

async function tailOf(view: LogView, bytes: number, redact: Redact | undefined): Promise<string> {
  const from = await view.seek(Math.max(0, view.end - bytes - SECRET_CONTEXT_BYTES))
  const data = await view.read(from, view.end)
  const text = (part: Buffer): string => part.toString().replaceAll('\0', '')
  const end = text(data.subarray(-bytes))
  return redact === undefined ? end : redactEnd(text(data), end.length, redact)
}
