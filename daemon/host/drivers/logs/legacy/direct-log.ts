// A program started by fleetd 0.1 or 0.2 writes straight to its log file. Until the program restarts, the daemon
// indexes that file and rotates it by copying. Such a rotation can briefly exceed the size limit, and can lose lines.
import { appendFileSync, type FSWatcher, ftruncateSync, readSync, watch } from 'node:fs'
import { appendFile, open, readlink, realpath, rm } from 'node:fs/promises'
import type { Logger } from 'pino'
import { saveLosses } from '../log-losses.ts'
import { type LogSegment, moveIndex, saveIndex } from '../log-segment.ts'
import { withLog } from '../log-view.ts'
import { LOG_MODE, MAX_LOG_BYTES, MAX_STAMPS, STAMP_INTERVAL_MS } from '../log-writer.ts'

/** The fallback poll interval, for file systems without inotify and hosts that have run out of inotify watches. */
const POLL_INTERVAL_MS = 30_000
const COPY_BYTES = 1024 * 1024

/** Whether a process has the log file itself as its standard output or standard error. */
export async function isWrittenDirectly(path: string, pid: number): Promise<boolean> {
  const targets = await Promise.all([1, 2].map(fd => readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')))
  return targets.includes(await realpath(path).catch(() => path))
}

/** Indexes and rotates a log file as it grows. Returns a function that stops watching. */
export function watchDirectLog(path: string, log: Logger): () => Promise<void> {
  const update = (): Promise<void> =>
    indexAndRotate(path, log).catch(error => log.warn({ err: error, path }, "cannot index or rotate the program's log"))
  const stop = watchGrowth(path, update)
  return () => {
    stop()
    return update()
  }
}

/**
 * Indexes the log's new content. If the log is over its limit, moves it to `PATH.1` while the program keeps writing.
 */
export const indexAndRotate = (path: string, log: Logger): Promise<void> =>
  withLog(path, async view => {
    if (view === undefined) return
    const { current, losses } = view
    const stampCount = await saveIndex(current)
    if (current.end - current.base <= MAX_LOG_BYTES && stampCount < MAX_STAMPS) return
    await saveLosses(path, { ...losses, rotated: await view.linesBefore(current.base) })
    await rotate(current, log)
  })

/** Rotates a log by copying and truncating it, because the program keeps the file open. */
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
      await appendFile(copy, buffer.subarray(0, bytesRead), { mode: LOG_MODE })
      offset += bytesRead
    }
    // Copy the rest and truncate synchronously, because any output between the last read and the truncation is lost.
    for (let left = MAX_LOG_BYTES, length = 1; length > 0 && left > 0; left -= length, offset += length) {
      length = readSync(file.fd, buffer, 0, COPY_BYTES, offset)
      if (length > 0) appendFileSync(copy, buffer.subarray(0, length))
    }
    ftruncateSync(file.fd, 0)
    await moveIndex(path, copy)
    await saveIndex({ ...segment, path: copy, start: 0, isSaved: false })
  } catch (error) {
    // Truncate even though the copy failed: the disk is probably full, and truncating frees space.
    log.warn(
      { err: error, path },
      "cannot copy the program's log to rotate it; truncating it anyway, so its content is lost",
    )
    await rm(copy, { force: true }).catch(() => undefined)
    await file.truncate(0)
  } finally {
    await file.close()
  }
}

/** Calls `onGrowth` when a file changes, at most once per interval. Returns a function that stops watching. */
function watchGrowth(path: string, onGrowth: () => Promise<void>): () => void {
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
      // The file does not exist yet, or no inotify watch is available. The next poll tries again.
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
  return () => {
    isStopped = true
    watcher?.close()
    clearTimeout(resting)
    clearInterval(poll)
  }
}
