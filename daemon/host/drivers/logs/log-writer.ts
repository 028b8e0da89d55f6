import { type FileHandle, open, rename } from 'node:fs/promises'
import { type Losses, readLosses, saveLosses } from './log-losses.ts'
import { endsMidLine, moveIndex, NEWLINE, saveIndex } from './log-segment.ts'
import { countLines, withLog } from './log-view.ts'

/** A log file is rotated at this size, in bytes. One rotated file is kept. */
export const MAX_LOG_BYTES = 16 * 1024 * 1024
/** The maximum number of entries in a log's index (3 MiB). Reaching it also rotates the log. */
export const MAX_STAMPS = 256 * 1024
/** Lines that are written within this time may get the same timestamp. */
export const STAMP_INTERVAL_MS = 100
export const LOG_MODE = 0o640

export const lossNotice = (count: number): string =>
  `fleetd: ${count === 1 ? '1 line was' : `${count} lines were`} lost here, because the log could not be written\n`

/** Appends to a log, maintains its index and rotates it. Lines that cannot be written are counted and dropped. */
export class LogWriter {
  private file: FileHandle | undefined
  private size = 0
  private stampedAt = Number.NEGATIVE_INFINITY
  private fileEndsMidLine = false
  /**
   * Set when the start of a line was dropped. The rest of that line must be dropped too, because redaction would not
   * recognise a partial secret.
   */
  private isDroppingLine = false

  private constructor(
    private readonly path: string,
    private losses: Losses,
  ) {}

  /** Opens a log for appending. With `isNewRun`, first ends any line that the previous run left unfinished. */
  static async open(path: string, isNewRun: boolean): Promise<LogWriter> {
    const writer = new LogWriter(path, await readLosses(path))
    await saveLosses(path, writer.losses)
    await writer.reopen().catch(() => undefined)
    if (isNewRun && writer.fileEndsMidLine) await writer.append(Buffer.of(NEWLINE))
    return writer
  }

  /** Appends output to the log, and never rejects. `bytes` must be much smaller than MAX_LOG_BYTES. */
  async write(bytes: Buffer): Promise<void> {
    const dropped = this.isDroppingLine ? bytes.indexOf(NEWLINE) + 1 || bytes.length : 0
    const rest = bytes.subarray(dropped)
    let unwritten = this.losses.unwritten + countLines(bytes.subarray(0, dropped))
    if (rest.length > 0) {
      const left = await this.append(unwritten === 0 ? rest : Buffer.concat([this.lossNotice(unwritten), rest]))
      const isNoticeLeft = left.length > rest.length
      unwritten = isNoticeLeft ? unwritten + countLines(rest) : countLines(left)
      this.isDroppingLine = left.length > 0
    }
    this.isDroppingLine &&= bytes.at(-1) !== NEWLINE
    if (unwritten !== this.losses.unwritten) await this.setLosses({ unwritten })
  }

  /** Never rejects. */
  async close(): Promise<void> {
    await this.file?.close().catch(() => undefined)
    this.file = undefined
  }

  private lossNotice(count: number): Buffer {
    return Buffer.from(`${this.fileEndsMidLine ? '\n' : ''}${lossNotice(count)}`)
  }

  private setLosses(change: Partial<Losses>): Promise<void> {
    this.losses = { ...this.losses, ...change }
    return saveLosses(this.path, this.losses)
  }

  /** Appends the bytes, rotating the log if it is full. Returns the part that could not be written. */
  private async append(bytes: Buffer): Promise<Buffer> {
    let left = bytes
    try {
      if (this.file === undefined || performance.now() - this.stampedAt >= STAMP_INTERVAL_MS) await this.reopen()
      const room = Math.max(0, MAX_LOG_BYTES - this.size)
      if (bytes.length > room) {
        const end = bytes.subarray(0, room).lastIndexOf(NEWLINE) + 1
        if (end > 0) await this.appendWhole(bytes.subarray(0, end))
        left = bytes.subarray(end)
        await this.rotate()
      }
      await this.appendWhole(left)
      return Buffer.alloc(0)
    } catch {
      return left
    }
  }

  /** Writes all the bytes or none, so that the count of lost lines is exact. */
  private async appendWhole(bytes: Buffer): Promise<void> {
    const file = this.file!
    let written = 0
    try {
      while (written < bytes.length) written += (await file.write(bytes, written)).bytesWritten
    } catch (error) {
      // Measure the file, because a second instance may have appended its lines.
      if (written > 0) await file.truncate((await file.stat()).size - written)
      throw error
    }
    this.size += bytes.length
    this.fileEndsMidLine = bytes.at(-1) !== NEWLINE
  }

  /** Reopens the log file, in case an operator deleted it, and adds an index entry for the output so far. */
  private async reopen(): Promise<void> {
    await this.openFile()
    const stampCount = await withLog(this.path, async view => {
      this.fileEndsMidLine = await endsMidLine(view?.current)
      return view === undefined ? 0 : saveIndex(view.current)
    })
    this.stampedAt = performance.now()
    if (stampCount >= MAX_STAMPS) await this.rotate()
  }

  private async openFile(): Promise<void> {
    await this.close()
    this.file = await open(this.path, 'a', LOG_MODE)
    const { size, uid } = await this.file.stat()
    this.size = size
    // Make root the owner of the file. Under fleetd 0.2 it belonged to the program's user.
    if (process.geteuid?.() !== 0 || uid === 0) return
    await this.file.chown(0, -1)
    await this.file.chmod(LOG_MODE)
  }

  /** Rotates the log. During the rotation the current file is missing, and readers that find it missing retry. */
  private async rotate(): Promise<void> {
    await withLog(this.path, async view => {
      if (view === undefined) return
      const rotated = await view.linesBefore(view.current.base)
      await saveIndex(view.current)
      await rename(this.path, `${this.path}.1`)
      await moveIndex(this.path, `${this.path}.1`)
      await this.setLosses({ rotated })
    })
    await this.openFile()
    // Make the next append create the new index. Until then, readers derive the index header from the rotated file.
    this.stampedAt = Number.NEGATIVE_INFINITY
  }
}
