import { sha256 } from '../../../protocol/index.ts'
import { BLOCK } from './direct.ts'
import { type DiskFile, endAt, readSound as read, seal } from './disk.ts'
import { decodeTable, type Entry, HEAD, type Head, nextRecord, OPEN, readHead, TRAILER, tableSize } from './format.ts'

/** What a pack holds, as it is found at the start. */
export interface Found {
  readonly entries: readonly Entry[]
  /** Where its last record ends. */
  readonly end: number
  /** Nothing is to be added any more: it has its table, or something in it has rotted, which who adds to it would vouch for. */
  readonly full: boolean
}

/**
 * Reads what is in a pack. One without a table, because it was being written when the process or the host ended, is walked from head to
 * head; only what may not have been on the disk then is compared with its digest, and what is behind the last good record is cut off. What it gives is on the disk.
 */
export async function recover(opened: DiskFile): Promise<Found> {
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
  // Behind a rotten head the bytes of a chunk can pass for a record: nothing there is taken at its word.
  const synced = heads.reduce((most, { head, sure }) => (sure ? Math.max(most, head.synced) : most), 0)
  const entries: Entry[] = []
  let end = 0
  let unsure = false
  let whole = true
  for (const { offset, head, sure } of heads) {
    whole &&= sure
    if (!sure || offset >= synced) {
      unsure = true
      if (!(await isGood(file, offset, head))) continue
    }
    // Behind one that is torn nothing was acknowledged, but behind one that has rotted it was.
    whole &&= offset === end
    entries.push({ digest: head.digest, offset, length: head.length })
    end = offset + HEAD + head.length
  }
  const isEnded = size === end + OPEN.byteLength && (await read(file, end, OPEN.byteLength)).equals(OPEN)
  // On a full disk, or a bad one, it stays as it is, and nothing is added to it.
  const ended =
    isEnded ||
    (await endAt(file, end)
      .then(() => true)
      .catch(() => false))
  // Good as it is read, it may still be in memory alone.
  if (unsure || !isEnded) await file.sync()
  // What was found out is written down: the next start need not look again, and an older fleetd would cut it off at the first gap.
  // Not where a sector could not be read: it may be another time.
  if (!whole && ended && isAllRead) await seal(file, entries, end)
  return { entries, end, full: !whole || !ended }
}

async function tableOf(file: DiskFile, size: number): Promise<{ entries: Entry[]; at: number } | undefined> {
  // Where a host died, a file may end with a block in the middle of a chunk, whose bytes can be anybody's.
  if (size < TRAILER || size % BLOCK === 0) return undefined
  const length = tableSize(await read(file, size - TRAILER, TRAILER), size)
  if (length === undefined) return undefined
  const entries = decodeTable(await read(file, size - length, length), size)
  return entries === undefined ? undefined : { entries, at: size - length }
}

interface Walked {
  readonly offset: number
  readonly head: Head
  /** Reached from head to head. */
  readonly sure: boolean
}

async function walk(file: DiskFile, size: number): Promise<Walked[]> {
  const heads: Walked[] = []
  let sure = true
  for (let at = 0; at + HEAD <= size; ) {
    const head = readHead(await read(file, at, HEAD), 0)
    if (head !== undefined && at + HEAD + head.length <= size) {
      heads.push({ offset: at, head, sure })
      at += HEAD + head.length
      continue
    }
    // One rotten head must not take all that is behind it along.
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

async function isGood(file: DiskFile, offset: number, { length, digest }: Head): Promise<boolean> {
  return sha256(await read(file, offset + HEAD, length)) === digest
}
