import { Readable, Writable } from 'node:stream'
import type { RunResult } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import type { Redact } from '../../base/redaction.ts'
import { pause, timeLimit, unlessAborted } from '../../base/time-limit.ts'
import { type Task, type TaskStreams, withLog } from '../../host/drivers/index.ts'
import { MAX_PAGE_BYTES, readPage } from '../../host/logs/index.ts'

const POLL_MS = 200
/** How long a result waits for the ledger, so that the operator's next command finds the run ended. */
const RECORD_WAIT_MS = 5_000

/** A run of a job that an operator asked for. It writes to the job's log as any run does, so it needs no client. */
export class ManualRun {
  private readonly start = Promise.withResolvers<void>()
  private readonly ending = Promise.withResolvers<RunResult>()
  private readonly record = Promise.withResolvers<void>()
  /** Where the run's output begins and ends in the log. */
  private from = 0
  private until: number | null = null
  readonly started = this.start.promise

  constructor(
    readonly job: string,
    private readonly log: string,
  ) {}

  decline(error: Error): void {
    this.start.reject(error)
  }

  /** Call before the command starts. */
  async begin(): Promise<void> {
    this.from = await this.endOfLog()
    this.start.resolve()
  }

  /** Call before the job's next run can start. */
  async end(result: RunResult): Promise<void> {
    this.until = await this.endOfLog()
    this.ending.resolve(result)
  }

  recorded(): void {
    this.record.resolve()
  }

  /** Presents the run as a command that reads no input. Stopping that only stops following the log. */
  follow(redact: Redact): Task & TaskStreams {
    const stopping = new AbortController()
    const result = this.ending.promise.then(async result => {
      await unlessAborted(this.record.promise, timeLimit(RECORD_WAIT_MS))
      return result
    })
    return {
      result,
      stop: () => stopping.abort(),
      stdin: new Writable({ write: (_chunk, _encoding, done) => done() }),
      stdout: Readable.from(this.output(redact, stopping.signal), { objectMode: false }),
      stderr: Readable.from([]),
      resize: () => undefined,
    }
  }

  private endOfLog(): Promise<number> {
    return withLog(this.log, view => view?.end ?? 0).catch(() => 0)
  }

  private async *output(redact: Redact, signal: AbortSignal): AsyncGenerator<string> {
    for (let cursor = this.from; !signal.aborted;) {
      const { until } = this
      const request = { cursor, until, follow: until === null, since: null, tail: null, maxBytes: MAX_PAGE_BYTES }
      const page = await withLog(this.log, view => view && readPage(view, request, { redact, now: wallClock() }))
      if (page?.skipped) yield 'fleetd: log rotation deleted some output before it could be read\n'
      if (page?.lines.length) yield page.lines.map(({ text }) => `${text}\n`).join('')
      cursor = page?.next ?? cursor
      if (page !== undefined && page.next < page.end) continue
      if (until !== null) return
      await pause(POLL_MS, signal)
    }
  }
}
