import { fchmodSync, fstatSync, futimesSync, openSync } from 'node:fs'
import { FleetError } from '../../../protocol/errors.ts'
import { type Donor, DonorFiles } from './donor.ts'
import {
  type Entry,
  type FileEntry,
  type ImageLayout,
  parentOf,
  readContent,
  refusedPath,
  sealedModeOf,
} from './entries.ts'
import { Listing, ListingWriter, listedMembersOf, mtimeOf, REREAD_AFTER_MS, type Stamp, stampOf } from './listing.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'
import { type Changes, SlotBuilder } from './slot-builder.ts'
import { TimeSlices } from './small-work.ts'
import { SparseWriter } from './sparse.ts'
import { WriteBehind } from './write-behind.ts'

/** The age up to which a donor's listing is trusted. It leaves the drift scan time to renew the listing. */
const MAX_LISTING_AGE_MS = 2 * REREAD_AFTER_MS

interface Unpacking {
  readonly image: ImageLayout
  readonly directory: string
  readonly donor: Donor | undefined
}

export interface Unpacked {
  readonly changes: Changes
  /** The slot's listing, to be saved once the slot is sealed. */
  readonly listing: Uint8Array
}

export async function unpack(
  { image, directory, donor }: Unpacking,
  store: ChunkCalls,
  signal: AbortSignal,
): Promise<Unpacked> {
  const reader = new ImageReader(image.digest, image.size, store, signal)
  const known = Listing.load(donor?.listing, image, MAX_LISTING_AGE_MS)
  const listing = new ListingWriter(directory, image, known)
  const donated = donor && new DonorFiles(donor, reader)
  const slot = new SlotBuilder(directory, donor?.trash)
  const disk = new WriteBehind()
  const made = new Map<string, Entry['type']>([['', 'directory']])
  const slices = new TimeSlices()
  for await (const member of listedMembersOf(reader, image, known)) {
    if (slices.isOver) await slices.next().then(() => signal.throwIfAborted())
    const { entry, stamp } = member
    assertPlace(entry.path, made)
    made.set(entry.path, entry.type)
    const isPlaced = slot.place(entry, old => entry.type === 'file' && donated?.isLinked(old, entry, stamp) === true)
    if (isPlaced || entry.type !== 'file') listing.add(member, stamp)
    else {
      const target = `${directory}/${entry.path}`
      const taken = await donated?.take(entry, stamp, target)
      listing.add(member, taken === undefined ? await writeFile(target, entry, reader, disk) : taken.stamp)
    }
  }
  await disk.finish()
  return { changes: slot.finish(made), listing: listing.finish() }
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

async function writeFile(
  path: string,
  entry: FileEntry,
  reader: ContentReader,
  disk: WriteBehind,
): Promise<Stamp | undefined> {
  const file = openSync(path, 'wx', 0o600)
  try {
    const writer = new SparseWriter(file)
    await readContent(reader, entry, piece => writer.append(piece))
    writer.finish()
    // Set the final mode now, since a later chmod would change the stamp.
    fchmodSync(file, sealedModeOf(entry))
    const mtime = mtimeOf(entry)
    futimesSync(file, mtime, mtime)
    return stampOf(fstatSync(file))
  } finally {
    disk.close(file, entry.size)
  }
}
