import { sha256 } from '../../../protocol/index.ts'
import { BLOCK } from './direct-io.ts'
import { type DiskFile, endAt, readTolerant as read, seal } from './disk.ts'
import {
  decodeTable,
  HEAD,
  nextRecord,
  OPEN,
  type PackEntry,
  type RecordHead,
  readHead,
  TRAILER,
  tableSize,
} from './format.ts'

/** The content of a pack, as found at startup. */
export interface RecoveredPack {
  readonly entries: readonly PackEntry[]
  /** The offset at which the pack's last record ends. */
  readonly end: number
  /**
   * Whether the pack is closed to appends, because it is sealed or damaged. A new record would mark everything before it
   * as synced. Recovery does not verify synced data, so it would then miss the damage.
   */
  readonly full: boolean
}

/**
 * Loads a pack's entries. A pack without a table was still being written, so it is scanned record by record: records
 * that may not have been synced are verified by digest, and the file is truncated after the last valid one. All
 * returned entries are durable.
 */
export async function recover(opened: DiskFile): Promise<RecoveredPack> {
  let isAllRead = true
  const file: DiskFile = {
    ...opened,
    read: (into, position) =>
      opened.read(into, position).catch(error => {
        isAllRead = false
        throw error
      }),
  }
  const size = await file.size()
  const table = await tableOf(file, size)
  if (table !== undefined) return { entries: table.entries, end: table.at, full: true }
  const heads = await walk(file, size)
  // Each record header says how much of the file had been synced. Do not trust that in headers found after a corrupt
  // one: they may be chunk data that resembles a header.
  const synced = heads.reduce((most, { head, sure }) => (sure ? Math.max(most, head.synced) : most), 0)
  const entries: PackEntry[] = []
  let end = 0
  let unsure = false
  let whole = true
  for (const { offset, head, sure } of heads) {
    whole &&= sure
    if (!sure || offset >= synced) {
      unsure = true
      if (!(await isGood(file, offset, head))) continue
    }
    // Keep the valid records that follow a damaged region. If the damage is bit rot rather than a torn write, those
    // records may already have been reported as stored.
    whole &&= offset === end
    entries.push({ digest: head.digest, offset, length: head.length })
    end = offset + HEAD + head.length
  }
  const isEnded = size === end + OPEN.byteLength && (await read(file, end, OPEN.byteLength)).equals(OPEN)
  // If the disk is full or failing, leave the pack unchanged and append nothing to it.
  const ended =
    isEnded ||
    (await endAt(file, end)
      .then(() => true)
      .catch(() => false))
  // Sync the recovered records, which may so far exist only in the page cache.
  if (unsure || !isEnded) await file.sync()
  // If the pack has gaps between its valid records, seal it by appending a table of those records. The next start then
  // need not scan it, and an older fleetd will not truncate it at the first gap. Do not seal after a read error, which
  // may be transient.
  if (!whole && ended && isAllRead) await seal(file, entries, end)
  return { entries, end, full: !whole || !ended }
}

async function tableOf(file: DiskFile, size: number): Promise<{ entries: PackEntry[]; at: number } | undefined> {
  // Do not trust the pack's closing table of contents if the file ends on a block boundary. A crash may have cut a
  // write short there, leaving chunk data that looks like a table.
  if (size < TRAILER || size % BLOCK === 0) return undefined
  const length = tableSize(await read(file, size - TRAILER, TRAILER), size)
  if (length === undefined) return undefined
  const entries = decodeTable(await read(file, size - length, length), size)
  return entries === undefined ? undefined : { entries, at: size - length }
}

interface Walked {
  readonly offset: number
  readonly head: RecordHead
  /** Whether the scan reached this record without skipping a corrupt header. */
  readonly sure: boolean
}

async function walk(file: DiskFile, size: number): Promise<Walked[]> {
  const heads: Walked[] = []
  let sure = true
  for (let at = 0; at + HEAD <= size;) {
    const head = readHead(await read(file, at, HEAD), 0)
    if (head !== undefined && at + HEAD + head.length <= size) {
      heads.push({ offset: at, head, sure })
      at += HEAD + head.length
      continue
    }
    // Search for the next record header, so that one corrupt header does not lose the rest of the pack.
    const next = await search(file, at + 1, size)
    if (next === undefined) break
    sure = false
    at = next
  }
  return heads
}

async function search(file: DiskFile, from: number, size: number): Promise<number | undefined> {
  const rest = await read(file, from, size - from)
  for (let at = nextRecord(rest, 0); at !== -1; at = nextRecord(rest, at + 1))
    if (readHead(rest, at) !== undefined) return from + at
  return undefined
}

async function isGood(file: DiskFile, offset: number, { length, digest }: RecordHead): Promise<boolean> {
  return sha256(await read(file, offset + HEAD, length)) === digest
}
