import { appendFileSync, constants, type FSWatcher, ftruncateSync, openSync, readSync, watch } from 'node:fs'
import { appendFile, chmod, chown, open, realpath, rm } from 'node:fs/promises'
import type { Logger } from 'pino'
import { type Redact, redactEnd, SECRET_CONTEXT_BYTES } from '../../../base/redaction.ts'
import { endsMidLine, type LogSegment, moveIndex } from './log-segment.ts'
import { type LogView, withLog } from './log-view.ts'

/** The log is rotated at this size, in bytes. One rotated file is kept. */
export const MAX_LOG_BYTES = 16 * 1024 * 1024
/** It is also rotated when its index has this many entries (3 MiB). */
const MAX_STAMPS = 256 * 1024
/** Lines that are written within this time may get the same timestamp. */
const STAMP_INTERVAL_MS = 100
/** For file systems without inotify, and hosts that are out of watches. */
const POLL_INTERVAL_MS = 30_000
const COPY_BYTES = 1024 * 1024
const MODE = 0o640

/** Set on the descriptor that a program inherits. It shows in /proc and cannot be cleared; a shell's `>>` lacks it. */
export const INHERITED_FLAG = constants.O_NOFOLLOW

/** The file that a program writes to. Not a pipe: a pipe to a dead daemon would end the program at its next line. */
export interface ProgramLog {
  /** A descriptor for the program to inherit; the caller closes it. `uid`: the program's user, if not the daemon's. */
  open(uid?: number): Promise<number>
  /** Records when the file grows, and rotates it, until `unwatch`. */
  watch(): void
  /** Resolves when all that was written so far is recorded. */
  unwatch(): Promise<void>
  /** The last `bytes` bytes of the log. Empty if there is none. */
  tail(bytes: number, redact?: Redact): Promise<string>
  /** Records growth once. Past the limit, the content moves to `PATH.1` while the program goes on writing. */
  cut(): Promise<void>
}

export function createProgramLog(path: string, log: Logger): ProgramLog {
  const cut = (): Promise<void> =>
    withLog(path, async view => {
      if (view === undefined) return
      const { base, end, stampCount } = view.current
      if (end - base > MAX_LOG_BYTES || stampCount >= MAX_STAMPS) await rotate(view.current, log)
    })
  const tryCut = (): Promise<void> =>
    cut().catch(error => log.warn({ err: error, path }, "cannot index or rotate the program's log"))
  let watcher: GrowthWatcher | undefined

  return {
    cut,
    async open(uid) {
      await tryCut()
      await appendFile(path, '', { mode: MODE })
      // A full disk must not keep the program down.
      await withLog(path, async view => {
        if (await endsMidLine(view?.current)) await appendFile(path, '\n')
      }).catch(() => undefined)
      // Opening /dev/stdout opens the file again, with the program's own rights.
      if (process.geteuid?.() === 0)
        await chown(path, uid ?? 0, -1)
          .then(() => chmod(path, MODE))
          .catch(error => log.warn({ err: error, path }, "cannot hand the log to the program's user"))
      watcher?.renew()
      return openSync(await realpath(path), constants.O_WRONLY | constants.O_APPEND | INHERITED_FLAG)
    },
    watch() {
      watcher ??= watchGrowth(path, tryCut)
    },
    async unwatch() {
      if (watcher === undefined) return
      watcher.stop()
      watcher = undefined
      await tryCut()
    },
    tail: (bytes, redact) => withLog(path, view => (view === undefined ? '' : tailOf(view, bytes, redact))),
  }
}

async function tailOf(view: LogView, bytes: number, redact: Redact | undefined): Promise<string> {
  const from = await view.seek(Math.max(0, view.end - bytes - SECRET_CONTEXT_BYTES))
  const data = await view.read(from, view.end)
  const text = (part: Buffer): string => part.toString().replaceAll('\0', '')
  const end = text(data.subarray(-bytes))
  return redact === undefined ? end : redactEnd(text(data), end.length, redact)
}

/** Copies and truncates, because the program keeps its descriptor. */
async function rotate(segment: LogSegment, log: Logger): Promise<void> {
  const { path, base, start, end } = segment
  const copy = `${path}.1`
  const file = await open(path, 'r+')
  const buffer = Buffer.allocUnsafe(COPY_BYTES)
  let offset = start
  try {
    await rm(copy, { force: true })
    while (offset < start + end - base) {
      const { bytesRead } = await file.read(buffer, 0, COPY_BYTES, offset)
      if (bytesRead === 0) break
      await appendFile(copy, buffer.subarray(0, bytesRead), { mode: MODE })
      offset += bytesRead
    }
    // What the program writes between the last read and the truncation is lost, so nothing is awaited between them.
    for (let left = MAX_LOG_BYTES, length = 1; length > 0 && left > 0; left -= length, offset += length) {
      length = readSync(file.fd, buffer, 0, COPY_BYTES, offset)
      if (length > 0) appendFileSync(copy, buffer.subarray(0, length))
    }
    ftruncateSync(file.fd, 0)
    await moveIndex(segment, copy).catch(() => undefined)
  } catch (error) {
    // Most likely the disk is full, which is all the more reason to truncate.
    log.warn({ err: error, path }, "cannot copy the program's log; it was truncated, and its content is lost")
    await rm(copy, { force: true }).catch(() => undefined)
    await file.truncate(0)
  } finally {
    await file.close()
  }
}

interface GrowthWatcher {
  /** Watches the file that is at the path now. */
  renew(): void
  stop(): void
}

/** Calls `onGrowth` when a file changes, at most once per interval. An idle file costs nothing. */
function watchGrowth(path: string, onGrowth: () => Promise<void>): GrowthWatcher {
  let watcher: FSWatcher | undefined
  let resting: NodeJS.Timeout | undefined
  let isStopped = false
  let isBusy = false

  const listen = (): void => {
    isBusy = false
    if (isStopped) return
    watcher?.close()
    try {
      watcher = watch(path, { persistent: false }, wake).on('error', wake)
    } catch {
      // There is no such file yet, or no watch to be had. The poll tries again.
    }
    // Catch up with what was written while the file was not watched.
    void onGrowth()
  }
  const wake = (): void => {
    if (isBusy) return
    isBusy = true
    watcher?.close()
    watcher = undefined
    void onGrowth().then(() => {
      if (!isStopped) resting = setTimeout(listen, STAMP_INTERVAL_MS).unref()
    })
  }
  const poll = setInterval(() => (watcher === undefined ? wake() : void onGrowth()), POLL_INTERVAL_MS).unref()
  listen()
  return {
    renew() {
      if (!isBusy) listen()
    },
    stop() {
      isStopped = true
      watcher?.close()
      clearTimeout(resting)
      clearInterval(poll)
    },
  }
}
