// Only one writer may index and rotate a log. While an app has two instances, the new one's writer therefore only
// appends whole lines to it. It also copies them to a trial log, so that a failure can be shown without the old
// instance's output. The daemon deletes the trial log once the old instance is gone, and the writer then takes over.
import { constants, type FileHandle, open } from 'node:fs/promises'
import { NEWLINE } from './log-segment.ts'
import { countLines, inodeOf } from './log-view.ts'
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

  async isOnTrial(): Promise<boolean> {
    return (await inodeOf(this.trialLog)) !== undefined
  }

  /** Never rejects. */
  async write(bytes: Buffer): Promise<void> {
    const all = Buffer.concat([this.unfinished, bytes])
    const end = all.length > MAX_LINE_BYTES && !all.includes(NEWLINE) ? all.length : all.lastIndexOf(NEWLINE) + 1
    this.unfinished = all.subarray(end)
    if (end === 0) return
    const lines = all.subarray(0, end)
    // The trial log is never created here, since that would undo its deletion.
    await append(this.trialLog, 0, async (file, size) => {
      if (size > MAX_TRIAL_BYTES) await file.truncate()
      await file.appendFile(lines)
    })
    if (this.waiting.length > MAX_TRIAL_BYTES) this.lostLines += countLines(lines)
    else this.waiting = Buffer.concat([this.waiting, lines])
    await this.copyToLog(false)
  }

  /** Writes all that is left. Call at the end of the input. */
  async flush(): Promise<void> {
    if (this.unfinished.length > 0) await this.write(Buffer.of(NEWLINE))
    await this.copyToLog(true)
  }

  /** Returns what has not reached the log, for the writer that takes over. */
  takeRest(): Buffer {
    const rest = Buffer.concat([this.backlog(), this.unfinished])
    this.unfinished = Buffer.alloc(0)
    this.clearBacklog()
    return rest
  }

  private async copyToLog(isLastChance: boolean): Promise<void> {
    if (this.waiting.length === 0) return
    await append(this.log, constants.O_CREAT, async (file, size) => {
      const last = Buffer.of(NEWLINE)
      if (size > 0) await file.read(last, 0, 1, size - 1)
      const isMidLine = last[0] !== NEWLINE
      if (size >= MAX_UNROTATED_BYTES || (isMidLine && !isLastChance)) return
      await file.appendFile(Buffer.concat([Buffer.from(isMidLine ? '\n' : ''), this.backlog()]))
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

async function append(
  path: string,
  flags: number,
  write: (file: FileHandle, size: number) => Promise<void>,
): Promise<void> {
  try {
    await using file = await open(path, constants.O_RDWR | constants.O_APPEND | flags, LOG_MODE)
    await write(file, (await file.stat()).size)
  } catch {
    // The lines stay in the backlog.
  }
}
