import { writeSync } from 'node:fs'
import { type FileHandle, mkdir, open, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type BufferedEvent,
  type EventsState,
  type JournaledEffect,
  NO_EVENTS,
  restore,
  toBuffered,
} from '../../../membership/index.ts'
import { FleetError, type FleetId, type NodeId } from '../../../protocol/index.ts'
import { type DamageLog, diskError, syncDirectory } from '../../base/state/index.ts'
import { readBatches, sealBatch } from './batches.ts'
import { decodeRecords, encodeRecords, type JournalRecord } from './records.ts'

/** A new segment is started once the current one reaches this size. */
const SEGMENT_BYTES = 1024 * 1024
/** If a synchronous write blocks this long, later writes use the thread pool for the next ASYNC_WRITES_MS. */
const SLOW_WRITE_MS = 100
const ASYNC_WRITES_MS = 60_000

/**
 * Stores user events on disk, in segment files that each hold a snapshot followed by batches of records. A batch takes
 * one write regardless of its size, so an event storm costs little more than a single event.
 */
export interface Journal {
  /** True if the newest segment was lost, so that this node does not know which sequence numbers it has used. */
  readonly wasReset: boolean
  readonly state: EventsState
  readonly kept: readonly BufferedEvent[]
  /**
   * Resolves once the records would survive a process crash. With `sync`, they would also survive a power cut. After a
   * failure, retry with the same records and any newer ones. Calls must not overlap.
   */
  append(records: readonly JournaledEffect[], options: { sync: boolean }): Promise<void>
  /** Resolves once everything appended so far survives a power cut. */
  sync(): Promise<void>
  /** True if the segment is large enough to `roll`. */
  full(): boolean
  /**
   * Starts a new segment file with the snapshot `state`, which must reflect everything appended so far. Deletes the
   * segments whose events all precede the position `oldest`.
   */
  roll(state: EventsState, oldest: number): Promise<void>
  close(): Promise<void>
}

interface ClosedSegment {
  readonly path: string
  readonly newest: number
}

type JournalDamage = Pick<DamageLog, 'setAside' | 'hasLost'>

/**
 * Opens or creates the journal in `folder`. A damaged segment is set aside together with all earlier segments, because
 * replay cannot skip a gap. If `damage` is not given, a damaged segment throws `corrupt` instead, naming the file.
 */
export async function openJournal(
  folder: string,
  fleet: FleetId,
  self: NodeId,
  damage?: JournalDamage,
): Promise<Journal> {
  try {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    // Reset the journal if a segment was deleted or truncated, because replay cannot detect the missing data.
    let wasReset = damage?.hasLost('events/') === true
    if (wasReset) for (const name of await segmentsIn(folder)) await damage!.setAside(join(folder, name))
    for (;;) {
      const names = await segmentsIn(folder)
      try {
        return { wasReset, ...(await openSegments(folder, names, fleet, self)) }
      } catch (error) {
        if (damage === undefined || !(error instanceof FleetError) || error.code !== 'corrupt') throw error
        const upTo = names.findIndex(name => join(folder, name) === error.detail.file) + 1
        for (const name of names.slice(0, upTo)) await damage.setAside(join(folder, name))
        if ((await segmentsIn(folder)).length === names.length) throw error
        wasReset ||= upTo === names.length
      }
    }
  } catch (error) {
    throw diskError(error, folder)
  }
}

const segmentsIn = async (folder: string): Promise<string[]> =>
  (await readdir(folder)).filter(name => /^\d{8}$/.test(name)).sort()

async function openSegments(
  folder: string,
  names: readonly string[],
  fleet: FleetId,
  self: NodeId,
): Promise<Omit<Journal, 'wasReset'>> {
  const old: ClosedSegment[] = []
  const kept: BufferedEvent[] = []
  let state = NO_EVENTS
  let length = 0
  let number = 0
  for (const [index, name] of names.entries()) {
    const path = join(folder, name)
    const last = index === names.length - 1
    const content = await readFile(path)
    const segment = readBatches(content)
    if (segment.damaged || (!last && segment.length < content.length)) throw damaged(path, folder)
    // Delete an empty segment, left by a crash before its first batch was written. Nothing depends on the file.
    if (segment.bodies.length === 0) {
      await rm(path)
      continue
    }
    const records = readRecords(segment.bodies, fleet, path, folder)
    const [first, ...since] = records
    if (first?.type !== 'state' || since.some(record => record.type === 'state')) throw damaged(path, folder)
    const changes = since as JournaledEffect[]
    for (const record of changes) if (record.type === 'deliver') kept.push(toBuffered(record.event))
    state = restore(self, first.state, changes)
    old.push({ path, newest: kept.at(-1)?.cursor ?? 0 })
    length = segment.length
    number = Number(name)
  }

  let path = ''
  let file: FileHandle | undefined
  let newest = kept.at(-1)?.cursor ?? 0
  /** How many bytes of the segment have been fsynced. */
  let synced = 0
  /** A failed write may have left data after `length`. */
  let needsTruncate = true

  const sync = async (): Promise<void> => {
    const [of, end] = [file, length]
    try {
      await of!.datasync()
    } catch (error) {
      if (file === of) throw diskError(error, path)
    }
    // Leave `synced` alone if `roll` has switched segments meanwhile; `roll` has then synced the old segment.
    if (file === of) synced = Math.max(synced, end)
  }
  let avoidUntil = Number.NEGATIVE_INFINITY
  /**
   * Writes synchronously, unless a recent write was slow. A few kilobytes go straight to the page cache, whereas the
   * thread pool would add two context switches to every event's latency.
   */
  const put = async (of: FileHandle, bytes: Uint8Array, at: number): Promise<number> => {
    const began = performance.now()
    if (began < avoidUntil) return (await of.write(bytes, 0, bytes.byteLength, at)).bytesWritten
    try {
      return writeSync(of.fd, bytes, 0, bytes.byteLength, at)
    } finally {
      if (performance.now() - began > SLOW_WRITE_MS) avoidUntil = performance.now() + ASYNC_WRITES_MS
    }
  }
  /** Appends after the last complete batch, overwriting anything that a failed write left there. */
  const write = async (records: readonly JournalRecord[]): Promise<void> => {
    const batch = sealBatch(encodeRecords(records), synced)
    try {
      if (needsTruncate) await file!.truncate(length)
      needsTruncate = true
      let written = 0
      while (written < batch.byteLength) written += await put(file!, batch.subarray(written), length + written)
      needsTruncate = false
    } catch (error) {
      throw diskError(error, path)
    }
    length += batch.byteLength
  }
  const begin = async (next: EventsState): Promise<void> => {
    number += 1
    path = join(folder, String(number).padStart(8, '0'))
    length = 0
    synced = 0
    needsTruncate = false
    file = await open(path, 'w+', 0o600)
    await write([{ type: 'state', state: next }])
    await sync()
    await syncDirectory(folder)
  }

  const newestSegment = old.pop()
  if (newestSegment === undefined) await begin(state)
  else {
    path = newestSegment.path
    file = await open(path, 'r+')
    await file.truncate(length)
    await sync()
  }

  return {
    state,
    kept,
    async append(records, options) {
      const before = length
      await write(records)
      try {
        if (options.sync) await sync()
      } catch (error) {
        // Discard the batch, because the caller's retry writes all of it again.
        length = before
        needsTruncate = true
        throw error
      }
      for (const record of records) if (record.type === 'deliver') newest = record.event.cursor
    },
    sync,
    full: () => length >= SEGMENT_BYTES,
    async roll(next, oldest) {
      await sync()
      const before = { path, file, length, number, synced, needsTruncate }
      try {
        await begin(next)
      } catch (error) {
        // Continue with the old segment, which is still open.
        if (file !== before.file) await file?.close().catch(() => undefined)
        await rm(path, { force: true }).catch(() => undefined)
        ;({ path, file, length, number, synced, needsTruncate } = before)
        throw diskError(error, folder)
      }
      await before.file?.close()
      old.push({ path: before.path, newest })
      while (old.length > 0 && old[0]!.newest < oldest) await rm(old.shift()!.path, { force: true })
    },
    async close() {
      await file?.datasync().catch(() => undefined)
      await file?.close()
    },
  }
}

function readRecords(bodies: readonly Uint8Array[], fleet: FleetId, path: string, folder: string): JournalRecord[] {
  try {
    return bodies.flatMap(body => decodeRecords(fleet, body))
  } catch (error) {
    throw damaged(path, folder, error)
  }
}

function damaged(path: string, folder: string, cause?: unknown): FleetError {
  return new FleetError(
    'corrupt',
    `${path} is damaged, so this node cannot tell which user events it has delivered. To reset the event journal, delete ${folder}: past events that peers still hold can then be read again but will not run handlers, and event stream cursors will be reset`,
    { cause, detail: { file: path } },
  )
}
