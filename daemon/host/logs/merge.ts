import pLimit from 'p-limit'
import type { LogLine, LogTotals, LogUpdate, NodeId } from '../../../protocol/index.ts'
import { pause } from '../../base/time-limit.ts'
import { HostReader, type LogHost, type LogSelection, type ReaderInit } from './host-reader.ts'
import { MAX_PAGE_BYTES, MIN_PAGE_BYTES } from './page.ts'

export const MAX_HOSTS = 1024
const CONCURRENCY = 32
/** The size limit for the pages of all hosts together. */
const BUFFER_BYTES = MAX_HOSTS * MIN_PAGE_BYTES
const UPDATE_CHARACTERS = 64 * 1024
/** The approximate JSON size of a log line's fields other than its text. */
const LINE_OVERHEAD = 128
/** The poll interval in follow mode: POLL_MS_PER_HOST for each host, but at least POLL_MS. */
const POLL_MS = 250
const POLL_MS_PER_HOST = 5

export interface MergeInit extends Pick<ReaderInit, 'fetch'> {
  readonly selection: LogSelection
  /** The hosts that have the layer now. */
  hosts(): readonly LogHost[]
  /** Sends an update, and resolves once the client has accepted it. No more lines are fetched until then. */
  send(update: LogUpdate): Promise<void>
  readonly now: number
  readonly signal: AbortSignal
}

/** Sends the log lines of all hosts in timestamp order. In follow mode, keeps polling until the signal aborts. */
export async function mergeLogs(init: MergeInit): Promise<LogTotals> {
  const { selection, signal, send } = init
  const readers = new Map<string, HostReader>()
  const notices: LogUpdate[] = []
  const notice = (node: NodeId | null, message: string, lostLines?: number): void =>
    void notices.push({ type: 'notice', node, message, ...(lostLines === undefined ? {} : { lostLines }) })
  const sendNotices = async (): Promise<void> => {
    for (const update of notices.splice(0)) if (!signal.aborted) await send(update)
  }
  for (let isFirst = true; ; isFirst = false) {
    const all = init.hosts()
    if (isFirst && all.length > MAX_HOSTS)
      notice(null, `showing ${MAX_HOSTS} of ${all.length} hosts; use --node to read the logs of an omitted host`)
    const hosts = all.slice(0, MAX_HOSTS)
    const pageBytes = Math.min(MAX_PAGE_BYTES, Math.floor(BUFFER_BYTES / hosts.length))
    // `tail` limits only past output. For a host that responds late, show all its output since the stream began.
    const isLate = !isFirst && selection.tail !== null
    const wanted = isLate ? { ...selection, tail: null, since: Math.max(selection.since ?? 0, init.now) } : selection
    const active = hosts.map(host => {
      const key = `${host.id}/${host.job ?? ''}`
      const reader = readers.get(key) ?? new HostReader(host, wanted, { fetch: init.fetch, notice })
      // Mark the reader as recently used. Unused readers are kept for a while, so that a host that disappears and
      // returns is read from the same position.
      readers.delete(key)
      readers.set(key, reader)
      reader.begin(host, wanted, pageBytes)
      return reader
    })
    for (const key of readers.keys()) if (readers.size > 2 * MAX_HOSTS) readers.delete(key)
    await sendNotices()
    for await (const lines of mergeRound(active, pageBytes, signal)) {
      await sendNotices()
      for (const batch of batchesOf(lines)) await send({ type: 'lines', lines: batch })
    }
    if (!selection.follow || signal.aborted)
      return { hosts: countNodes(all), answered: countNodes(hosts.filter((_, at) => active[at]!.hasAnswered)) }
    await pause(Math.max(POLL_MS, hosts.length * POLL_MS_PER_HOST), signal)
  }
}

const countNodes = (hosts: readonly LogHost[]): number => new Set(hosts.map(({ id }) => id)).size

async function* mergeRound(readers: HostReader[], pageBytes: number, signal: AbortSignal): AsyncGenerator<LogLine[]> {
  const limit = pLimit(CONCURRENCY)
  const isEmpty = (reader: HostReader): boolean => reader.lines.length === 0
  while (!signal.aborted && readers.some(reader => reader.hasMore || !isEmpty(reader))) {
    const empty = readers.filter(reader => reader.hasMore && isEmpty(reader))
    await Promise.all(empty.map(reader => limit(() => reader.fill(pageBytes))))
    // Lines up to this time are safe to emit, because no host can still send an earlier one.
    const horizon = Math.min(...readers.filter(reader => reader.hasMore).map(({ lines }) => latestOf(lines)))
    yield readers
      .flatMap(reader => takeUntil(reader.lines, horizon))
      .sort((a, b) => a.order - b.order)
      .map(({ line }) => line)
  }
}

const latestOf = (lines: readonly LogLine[]): number => lines.reduce((latest, { at }) => Math.max(latest, at), -1)

/**
 * Removes and returns the leading lines up to time `horizon`. Each line gets a sort key, `order`, that never decreases
 * from one line to the next, even if the host's clock was set back.
 */
function takeUntil(lines: LogLine[], horizon: number): { line: LogLine; order: number }[] {
  const later = lines.findIndex(({ at }) => at > horizon)
  let order = 0
  return lines.splice(0, later < 0 ? lines.length : later).map(line => {
    order = Math.max(order, line.at)
    return { line, order }
  })
}

function* batchesOf(lines: readonly LogLine[]): Generator<LogLine[]> {
  let [from, size] = [0, 0]
  for (const [index, { text }] of lines.entries()) {
    size += text.length + LINE_OVERHEAD
    if (size < UPDATE_CHARACTERS && index < lines.length - 1) continue
    yield lines.slice(from, index + 1)
    from = index + 1
    size = 0
  }
}
