import { join } from 'node:path'
import type { Logger } from 'pino'
import { createTokenBucket } from '../../../membership/index.ts'
import {
  type AuditEntryInput,
  type AuditTail,
  type Millis,
  millis,
  type NodeId,
  nextEntry,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import { type AuditSegments, openSegments } from './segments.ts'

/** Caps the write queue, so that a full disk cannot exhaust memory. Further entries are dropped and counted. */
const MAX_WAITING = 1_000
/** Delay before retrying a failed write. */
const RETRY_MS = 5_000
/**
 * Rate limit on entries that other parties can trigger at will, such as refused plans: a burst of 60, then one every 50
 * seconds. Excess entries are counted but not logged. At that rate, filling the log takes a year.
 */
const OUTSIDER_RATE = { burst: 3_000, rate: 1, each: 50 }
/** The audit log's maximum age and size. The size fits half a million entries, normally more than 400 days' worth. */
const RETENTION = { time: 400 * 86_400_000, bytes: 256 * 1024 * 1024 }
/** How often retention is applied. */
const TRIM_INTERVAL_MS = 6 * 60 * 60_000

export interface NewAuditEntry
  extends Partial<Omit<AuditEntryInput, 'kind' | 'text'>>,
    Pick<AuditEntryInput, 'kind' | 'text'> {
  /** Set if someone else can cause this entry as often as they like. Such entries are rate-limited. */
  readonly outsider?: true
}

/** This node's audit log: a hash chain of what it did, refused and was ordered to do. */
export interface Audit {
  /** Queues an entry and returns at once. To wait until the entry is on disk, await `flushed`. */
  note(note: NewAuditEntry): void
  /** Resolves once all queued entries are on disk. Rejects if the write fails. */
  flushed(): Promise<void>
  tail(): AuditTail
  read: AuditSegments['read']
  stop(): Promise<void>
}

export interface AuditInit {
  /** The data directory. */
  readonly directory: string
  readonly node: NodeId
  readonly version: string
  readonly epoch: number
  readonly now: () => Millis
  /** The clock for entry timestamps. Defaults to `now`. */
  readonly wall?: () => Millis
  readonly log: Logger
  /** Called once new entries have been written to disk. */
  readonly onGrown: (kinds: readonly string[]) => void
}

/** Opens the log, and records this start and any damage found. */
export async function openAudit(init: AuditInit): Promise<Audit> {
  const { now, wall = now, log } = init
  const segments = await openSegments(join(init.directory, 'audit'), init.node)
  const throttle = createTokenBucket(OUTSIDER_RATE.rate, OUTSIDER_RATE.burst)
  let waiting: { what: AuditEntryInput; at: Millis }[] = []
  let overflown = 0
  let held = 0
  let writing: Promise<void> | undefined
  let refused: unknown
  let retry: NodeJS.Timeout | undefined
  let stopped = false

  const write = async (): Promise<void> => {
    while (waiting.length > 0) {
      const lines: string[] = []
      let tail = segments.tail()
      const taken = waiting.slice(0, 256)
      for (const { what, at } of taken) {
        const next = nextEntry(tail, at, what)
        lines.push(next.line)
        tail = next.tail
      }
      try {
        await segments.append(lines, tail)
      } catch (error) {
        if (refused === undefined) log.error({ err: error }, 'failed to write the audit log; retrying every 5s')
        refused = error
        if (!stopped) retry ??= setTimeout(pump, RETRY_MS)
        return
      }
      if (refused !== undefined) log.info({}, 'audit log writes have resumed')
      refused = undefined
      waiting = waiting.slice(taken.length)
      if (overflown > 0) {
        const count = overflown
        overflown = 0
        put({
          kind: 'log-overflow',
          text: `dropped ${count} audit entries: the queue filled up while waiting for the disk`,
        })
      }
      init.onGrown(taken.map(({ what }) => what.kind))
    }
  }
  const pump = (): void => {
    retry = undefined
    writing ??= write().finally(() => {
      writing = undefined
    })
  }
  const put = ({ kind, text, subject = '', by = '', detail = {} }: NewAuditEntry): void => {
    if (waiting.length >= MAX_WAITING) overflown += 1
    else waiting.push({ what: { kind, text, subject, by, detail }, at: wall() })
    if (retry === undefined) pump()
  }
  const putHeldCount = (): void => {
    if (held > 0) {
      const count = held
      held = 0
      put({
        kind: 'log-overflow',
        text: `dropped ${count} audit entries about incoming requests, such as refused plans: rate limit exceeded`,
      })
    }
  }
  const note = (given: NewAuditEntry): void => {
    if (stopped) return
    if (given.outsider === true && !throttle.take(now(), OUTSIDER_RATE.each)) {
      held += 1
      return
    }
    putHeldCount()
    put(given)
  }

  const { torn, damaged } = segments.found
  if (torn !== undefined) {
    log.warn({ bytes: torn.byteLength }, 'truncating an incomplete entry at the end of the audit log')
    note({
      kind: 'log-torn',
      text: `the daemon stopped while writing an audit entry: truncated ${torn.byteLength} bytes`,
      detail: { sha256: sha256(torn), bytes: Buffer.from(torn.subarray(0, 384)).toString('base64') },
    })
  }
  if (damaged !== undefined) {
    log.error({ entry: damaged }, `entry ${damaged} of the audit log is damaged; see "fleetctl audit verify"`)
    note({
      kind: 'log-damaged',
      text: `audit entry ${damaged} is damaged and was left in place`,
      detail: { entry: `${damaged}` },
    })
  }
  note({
    kind: 'started',
    subject: init.node,
    text: `fleetd ${init.version} started (start count: ${init.epoch})`,
    detail: { version: init.version, epoch: `${init.epoch}` },
  })

  /** Deletes entries past the retention limits, after logging the hash that the remaining chain starts from. */
  const trim = async (before: Millis): Promise<void> => {
    const old = await segments.old(before, RETENTION.bytes)
    // After a stop the cut cannot be logged, and an unlogged cut fails verification.
    if (old === undefined || stopped) return
    note({
      kind: 'log-trimmed',
      text: `deleted audit entries ${old.from} to ${old.last.seq}: they are older than ${RETENTION.time / 86_400_000} days, or the log is larger than ${RETENTION.bytes / 2 ** 20} MiB`,
      detail: { from: `${old.from}`, to: `${old.last.seq}`, hash: old.last.hash },
    })
    await flushed()
    await old.remove()
  }
  let trimming = Promise.resolve()
  const queueTrim = (before: Millis): void => {
    trimming = trimming
      .then(() => trim(before))
      .catch(error => log.warn({ reason: toFleetError(error).message }, 'failed to delete old audit entries'))
  }
  // Apply only the size limit at start: the clock may be wrong just after boot, and make recent entries look old.
  queueTrim(millis(0))
  const trimTimer = setInterval(() => queueTrim(millis(wall() - RETENTION.time)), TRIM_INTERVAL_MS)
  trimTimer.unref()

  const flushed = async (): Promise<void> => {
    while (waiting.length > 0) {
      await writing
      if (refused !== undefined) throw refused
    }
  }
  return {
    note,
    flushed,
    tail: segments.tail,
    read: segments.read,
    async stop() {
      stopped = true
      putHeldCount()
      clearInterval(trimTimer)
      clearTimeout(retry)
      await flushed().catch(() => undefined)
      await trimming
      await segments.close()
    },
  }
}

/** Appends an entry to the audit log. */
export type AuditWriter = Audit['note']
