import { chmodSync, fchmodSync, futimesSync, mkdirSync, openSync, symlinkSync, utimesSync } from 'node:fs'
import { FleetError } from '../../../protocol/errors.ts'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { type Donor, DonorFiles } from './donor.ts'
import {
  type Entry,
  entriesOf,
  type FileEntry,
  type ImageLayout,
  parentOf,
  readContent,
  refusedPath,
} from './entries.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'
import { TimeSlices } from './small-work.ts'
import { SparseWriter } from './sparse.ts'
import { WriteBehind } from './write-behind.ts'

interface Unpacking {
  readonly image: ImageLayout
  readonly directory: string
  readonly donor: Donor | undefined
}

export async function unpack(
  { image, directory, donor }: Unpacking,
  store: ChunkCalls,
  signal: AbortSignal,
): Promise<void> {
  const reader = new ImageReader(image.digest, image.size, store, signal)
  const donated = donor && new DonorFiles(donor, reader)
  const disk = new WriteBehind()
  const made = new Map<string, Entry['type']>([['', 'directory']])
  const slices = new TimeSlices()
  for await (const entry of entriesOf(reader, image.entries)) {
    if (slices.isOver) await slices.next()
    assertPlace(entry.path, made)
    made.set(entry.path, entry.type)
    const target = `${directory}/${entry.path}`
    if (entry.type === 'symlink') symlinkSync(entry.target, target)
    else if (entry.type === 'directory') makeDirectory(target, entry.mode)
    else if (donated === undefined || !(await donated.take(entry, target))) await writeFile(target, entry, reader, disk)
    else if (donor?.how === 'move') renew(target, entry)
  }
  await disk.finish()
}

/** Rejects a duplicate path, or one whose parent is not a directory. `made` lists every entry unpacked so far. */
function assertPlace(path: string, made: ReadonlyMap<string, Entry['type']>): void {
  if (made.has(path)) throw new FleetError('refused', `the image contains the path ${JSON.stringify(path)} twice`)
  let above = parentOf(path)
  if (made.get(above) === 'directory') return
  while (!made.has(above)) above = parentOf(above)
  const isLink = made.get(above) === 'symlink'
  throw refusedPath(path, isLink ? 'leads through a symbolic link' : 'has no parent directory in the image')
}

// The functions below set modes with a separate chmod, so that the umask does not apply.

function makeDirectory(path: string, mode: number): void {
  mkdirSync(path, 0o700)
  if (!isPrivate('directory', mode)) chmodSync(path, 0o755)
}

async function writeFile(path: string, entry: FileEntry, reader: ContentReader, disk: WriteBehind): Promise<void> {
  const file = openSync(path, 'wx', 0o600)
  try {
    const writer = new SparseWriter(file)
    await readContent(reader, entry, piece => writer.append(piece))
    writer.finish()
    fchmodSync(file, entry.mode & 0o755)
    if (entry.mtimeSeconds > 0) futimesSync(file, entry.mtimeSeconds, entry.mtimeSeconds)
  } finally {
    disk.close(file, entry.size)
  }
}

/**
 * Resets the mode and mtime of a file moved from an old slot. A release in between may have had different content at
 * this path, and keeping the old mtime would hide the change from caches.
 */
function renew(path: string, { mode, mtimeSeconds }: FileEntry): void {
  const time = mtimeSeconds > 0 ? mtimeSeconds : Date.now() / 1000
  chmodSync(path, mode & 0o755)
  utimesSync(path, time, time)
}
