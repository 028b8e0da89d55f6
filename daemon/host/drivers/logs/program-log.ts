import { execFile } from 'node:child_process'
import { constants, existsSync, openSync, realpathSync } from 'node:fs'
import { appendFile, chown } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Logger } from 'pino'
import { type Redact, redactEnd, SECRET_CONTEXT_BYTES } from '../../../base/redaction.ts'
import { isWrittenDirectly, watchDirectLog } from './legacy/direct-log.ts'
import { LOG_FILE, type LogView, withLog } from './log-view.ts'
import { LOG_MODE } from './log-writer.ts'
import { WriterProcess } from './writer-process.ts'

export const PIPE_FILE = 'app.pipe'

/** Set on the descriptor that a program inherits. It shows in /proc and cannot be cleared; a shell's `>>` lacks it. */
export const INHERITED_FLAG = constants.O_NOFOLLOW

/** The way of a program's output: through a named pipe to a process that writes the log. */
export interface ProgramLog {
  /** A descriptor for a new run to inherit; the caller closes it. `uid`: the program's user, if not the daemon's. */
  open(uid?: number): Promise<number>
  /** Takes over the output of a program that an earlier daemon started. */
  adopt(pid: number): Promise<void>
  /** For a program that has ended. Resolves when its last output is in the log. */
  close(): Promise<void>
  /** Leaves the writer to the program, which goes on running. */
  release(): Promise<void>
  /** The last `bytes` bytes of the log. Empty if there is none. */
  tail(bytes: number, redact?: Redact): Promise<string>
}

export function createProgramLog(directory: string, log: Logger): ProgramLog {
  const [path, pipe] = [join(directory, LOG_FILE), join(directory, PIPE_FILE)]
  const writer = new WriterProcess(pipe, path, log)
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
      // Readers find the log at once, although its writer takes a moment to start.
      await appendFile(path, '', { mode: LOG_MODE }).catch(() => undefined)
      // Opening /dev/stdout opens the pipe again, with the program's own rights.
      if (process.geteuid?.() === 0)
        await chown(pipe, uid ?? 0, -1).catch(error =>
          log.warn({ err: error, pipe }, "cannot hand the output pipe to the program's user"),
        )
      await writer.supervise({ isNewRun: true })
      // With a read end of its own, the program gets no SIGPIPE if the writer is killed. It waits for the next one.
      return openSync(realpathSync(pipe), constants.O_RDWR | INHERITED_FLAG)
    },
    async adopt(pid) {
      await release()
      if (existsSync(pipe) && !(await isWrittenDirectly(path, pid))) await writer.supervise({ isNewRun: false })
      else stopWatching = watchDirectLog(path, log)
    },
    tail: (bytes, redact) => withLog(path, view => (view === undefined ? '' : tailOf(view, bytes, redact))),
  }
}

/** False if the disk refuses: that must not keep the program down. */
async function makePipe(pipe: string, log: Logger): Promise<boolean> {
  try {
    if (!existsSync(pipe)) await promisify(execFile)('mkfifo', ['-m', '600', pipe])
    return true
  } catch (error) {
    // A lack of memory, processes or descriptors passes, and the start is tried again.
    if (/^E(AGAIN|NOMEM|[MN]FILE)$/.test(`${(error as NodeJS.ErrnoException).code}`)) throw error
    log.error({ err: error }, `cannot create ${pipe}; the program's output is discarded until it restarts`)
    return false
  }
}

async function tailOf(view: LogView, bytes: number, redact: Redact | undefined): Promise<string> {
  const from = await view.seek(Math.max(0, view.end - bytes - SECRET_CONTEXT_BYTES))
  const data = await view.read(from, view.end)
  const text = (part: Buffer): string => part.toString().replaceAll('\0', '')
  const end = text(data.subarray(-bytes))
  return redact === undefined ? end : redactEnd(text(data), end.length, redact)
}
