// Only one writer may index and rotate a log. While an app has two instances, the new one's writer therefore only
// appends whole lines to it. It also copies them to a trial log, so that a failure can be shown without the old
// instance's output. The daemon deletes the trial log once the old instance is gone, and the writer then takes over.
import { closeSync, constants, existsSync, fstatSync, ftruncateSync, openSync, readSync, writeFileSync } from 'node:fs'
import { NEWLINE } from './log-segment.ts'
import { countLines } from './log-view.ts'
import { LOG_MODE, lossNotice, MAX_LOG_BYTES } from './log-writer.ts'

export const TRIAL_LOG = 'trial.log'

const MAX_TRIAL_BYTES = 1024 * 1024
/** The log's own writer rotates it only when the old instance prints something. */
const MAX_UNROTATED_BYTES = 2 * MAX_LOG_BYTES
const MAX_LINE_BYTES = 64 * 1024

export class TrialWriter {
  private unfinished: Buffer = Buffer.alloc(0)
  /** Whole lines that wait until the old instance has finished its line. Splitting that could expose part of a secret. */
  private waiting: Buffer = Buffer.alloc(0)
  private lostLines = 0

  constructor(
    private readonly log: string,
    private readonly trialLog: string,
  ) {}

  isOnTrial(): boolean {
    return existsSync(this.trialLog)
  }

  /** Never throws. */
  write(bytes: Buffer): void {
    const all = Buffer.concat([this.unfinished, bytes])
    const end = all.length > MAX_LINE_BYTES && !all.includes(NEWLINE) ? all.length : all.lastIndexOf(NEWLINE) + 1
    this.unfinished = all.subarray(end)
    if (end === 0) return
    const lines = all.subarray(0, end)
    // The trial log is never created here, since that would undo its deletion.
    append(this.trialLog, 0, (file, size) => {
      if (size > MAX_TRIAL_BYTES) ftruncateSync(file)
      writeFileSync(file, lines)
    })
    if (this.waiting.length > MAX_TRIAL_BYTES) this.lostLines += countLines(lines)
    else this.waiting = Buffer.concat([this.waiting, lines])
    this.copyToLog(false)
  }

  /** Writes all that is left. Call at the end of the input. */
  flush(): void {
    if (this.unfinished.length > 0) this.write(Buffer.of(NEWLINE))
    this.copyToLog(true)
  }

  /** Returns what has not reached the log, for the writer that takes over. */
  takeRest(): Buffer {
    const rest = Buffer.concat([this.backlog(), this.unfinished])
    this.unfinished = Buffer.alloc(0)
    this.clearBacklog()
    return rest
  }

  private copyToLog(isLastChance: boolean): void {
    if (this.waiting.length === 0) return
    append(this.log, constants.O_CREAT, (file, size) => {
      const last = Buffer.of(NEWLINE)
      if (size > 0) readSync(file, last, 0, 1, size - 1)
      const isMidLine = last[0] !== NEWLINE
      if (size >= MAX_UNROTATED_BYTES || (isMidLine && !isLastChance)) return
      writeFileSync(file, Buffer.concat([Buffer.from(isMidLine ? '\n' : ''), this.backlog()]))
      this.clearBacklog()
    })
  }

  private backlog(): Buffer {
    return Buffer.concat([this.waiting, Buffer.from(this.lostLines === 0 ? '' : lossNotice(this.lostLines))])
  }

  private clearBacklog(): void {
    this.waiting = Buffer.alloc(0)
    this.lostLines = 0
  }
}

function append(path: string, flags: number, write: (file: number, size: number) => void): void {
  let file: number | undefined
  try {
    file = openSync(path, constants.O_RDWR | constants.O_APPEND | flags, LOG_MODE)
    write(file, fstatSync(file).size)
  } catch {
    // The lines stay in the backlog.
  } finally {
    if (file !== undefined) closeSync(file)
  }
}
