import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOf, FleetError, type LogLine, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { LogPage, PageRequest } from './page.ts'

const RETRY_MS = 2_000

/** A host to read logs from. If `job` is set, that job's log is read instead of the program's. */
export type LogHost = Pick<MemberSnapshot, 'id' | 'name' | 'status' | 'features' | 'version'> & Pick<PageRequest, 'job'>
export type LogSelection = Pick<PageRequest, 'layer' | 'since' | 'tail' | 'follow'>

export interface ReaderInit {
  fetch(node: NodeId, request: PageRequest): Promise<LogPage>
  notice(node: NodeId, message: string, lostLines?: number): void
}

/** Reads one host's output for a merged log. It buffers at most one page. */
export class HostReader {
  /** Lines that were fetched but not yet merged into the output. */
  lines: LogLine[] = []
  /** True while the host has unfetched lines that it logged before the current round of reading began. */
  hasMore = false
  hasAnswered = false
  private cursor: number | null = null
  private line: number | null = null
  private hasReportedUnwritten = false
  private until: number | null = null
  private problem: string | undefined
  private retryAt = 0
  private isProbing = false

  constructor(
    private host: LogHost,
    private selection: LogSelection,
    private readonly init: ReaderInit,
  ) {}

  /** Begins a round, which reads up to where the host's log ends now. */
  begin(host: LogHost, selection: LogSelection, maxBytes: number): void {
    this.selection = selection
    this.host = host
    this.until = null
    const obstacle = obstacleOf(host)
    if (obstacle !== undefined) this.fail(obstacle)
    else if (this.problem !== undefined) void this.probe(maxBytes)
    this.hasMore = this.problem === undefined
  }

  async fill(maxBytes: number): Promise<void> {
    const { id: node, name, job } = this.host
    try {
      const page = await this.fetch(maxBytes)
      this.reportLosses(page)
      this.lines = page.lines.map(({ at, text }) => ({ node, name, ...(job && { job }), at, text }))
      this.until ??= page.end
      this.hasMore = page.next < Math.min(page.end, this.until) && page.next !== this.cursor
      this.cursor = page.next
      this.line = page.line ?? null
      this.hasAnswered = true
    } catch (error) {
      this.hasMore = false
      this.fail(reasonOf(error))
    }
  }

  private reportLosses({ skipped, rotated = 0, unwritten = 0 }: LogPage): void {
    const { id, name } = this.host
    const lines = (count: number): string => (count === 1 ? '1 line' : `${count} lines`)
    if (rotated > 0)
      this.init.notice(
        id,
        `${name}: ${lines(rotated)} ${rotated === 1 ? 'was' : 'were'} dropped by log rotation`,
        rotated,
      )
    else if (skipped) this.init.notice(id, `${name}: log rotation deleted some output before it could be read`)
    if (unwritten > 0 && !this.hasReportedUnwritten)
      this.init.notice(
        id,
        `${name}: ${lines(unwritten)} could not be written; the disk is full or read-only`,
        unwritten,
      )
    this.hasReportedUnwritten = unwritten > 0
  }

  private fetch(maxBytes: number): Promise<LogPage> {
    const { selection, cursor, line, until } = this
    const { id, job } = this.host
    return this.init.fetch(id, { ...selection, ...(job && { job }), cursor, line, until, maxBytes })
  }

  /** Retries a failed host in the background, so that another failure does not delay the other hosts' output. */
  private async probe(maxBytes: number): Promise<void> {
    if (this.isProbing || performance.now() < this.retryAt) return
    this.isProbing = true
    try {
      await this.fetch(maxBytes)
      this.problem = undefined
      this.init.notice(this.host.id, `the output of ${this.host.name} is now available`)
    } catch (error) {
      this.fail(reasonOf(error))
    } finally {
      this.isProbing = false
    }
  }

  private fail(problem: string): void {
    if (this.problem === undefined) this.init.notice(this.host.id, `${this.host.name} ${problem}`)
    this.problem = problem
    this.retryAt = performance.now() + RETRY_MS
  }
}

function obstacleOf(host: LogHost): string | undefined {
  const { status, version } = host
  if (status !== 'alive' && status !== 'suspect') return `is ${status}, so its output is missing`
  if (capabilitiesOf(host).sendsLogs) return undefined
  return `runs fleetd ${version}, which is too old to send logs; upgrade it, or read app.log on that host`
}

function reasonOf(error: unknown): string {
  const { message } = toFleetError(error)
  const hasNoLog = error instanceof FleetError && error.code === 'not-found'
  return `${hasNoLog ? 'has no output' : 'did not answer'}: ${message.slice(0, 512)}`
}
