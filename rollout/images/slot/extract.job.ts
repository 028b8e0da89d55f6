import { closeSync, constants, fsyncSync, openSync, statSync, writeSync } from 'node:fs'
import { FleetError } from '../../../protocol/errors.ts'
import { entriesOf, type FileEntry, hasContent, type ImageLayout, readContent } from './entries.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'

/** How many leading bytes of each file are returned: enough for the header of a kernel or a file system. */
const HEAD_BYTES = 4096
const MAX_FILES = 256

/** A file in an image's root directory, with its first bytes. */
export interface TopFile extends FileEntry {
  readonly head: Uint8Array
}

/** An entry to copy to `target`, a partition or a file. Bytes of the target beyond the entry's size are untouched. */
export interface Copy {
  readonly entry: FileEntry
  readonly target: string
}

type Request = { readonly image: ImageLayout } & (
  | { readonly type: 'list' }
  | { readonly type: 'compare' | 'write'; readonly copies: readonly Copy[] }
)

interface Calls extends ChunkCalls {
  /** Called with the fraction of bytes written, at most once per percentage point. */
  onProgress?(fraction: number): void
}

/** Accesses an image's files without unpacking it. `compare` and `write` return whether all targets match the image. */
export async function run(request: Request, store: Calls, signal: AbortSignal): Promise<TopFile[] | boolean> {
  const reader = new ImageReader(request.image.digest, request.image.size, store, signal)
  if (request.type === 'list') return list(reader, request.image)
  const total = request.copies.reduce((sum, { entry }) => sum + entry.size, 0)
  let written = 0
  const percent = (): number => Math.floor((100 * written) / total)
  const onWritten = (bytes: number): void => {
    const before = percent()
    written += bytes
    if (percent() > before) store.onProgress?.(written / total)
  }
  for (const copy of request.copies) {
    if (request.type === 'write') await write(reader, copy, onWritten)
    if (!(await matches(reader, copy))) return false
  }
  return true
}

async function list(reader: ContentReader, { entries }: ImageLayout): Promise<TopFile[]> {
  const files: TopFile[] = []
  for await (const entry of entriesOf(reader, entries)) {
    if (entry.type !== 'file' || entry.path.includes('/')) continue
    if (files.length === MAX_FILES) throw new FleetError('refused', `the image has more than ${MAX_FILES} files`)
    const head = new Uint8Array(Math.min(HEAD_BYTES, entry.size))
    await readContent(reader, { ...entry, size: head.byteLength }, (piece, at) => head.set(piece, at))
    files.push({ ...entry, head })
  }
  return files
}

/**
 * Writes one of an image's files to the file or device `target`, then closes it. Closing a device drops its cached
 * pages, so a later comparison reads from the disk.
 */
async function write(
  reader: ContentReader,
  { entry, target }: Copy,
  onWritten: (bytes: number) => void,
): Promise<void> {
  // With O_EXCL, Linux refuses a partition that is mounted.
  const isDevice = statSync(target, { throwIfNoEntry: false })?.isBlockDevice() === true
  const file = openSync(target, constants.O_WRONLY | (isDevice ? constants.O_EXCL : constants.O_CREAT), 0o644)
  try {
    await readContent(reader, entry, (piece, position) => {
      for (let at = 0; at < piece.byteLength;) at += writeSync(file, piece, at, piece.byteLength - at, position + at)
      onWritten(piece.byteLength)
    })
    fsyncSync(file)
  } finally {
    closeSync(file)
  }
}

async function matches(reader: ContentReader, { entry, target }: Copy): Promise<boolean> {
  if (statSync(target, { throwIfNoEntry: false }) === undefined) return false
  const file = openSync(target, 'r')
  try {
    return await hasContent(file, reader, entry)
  } finally {
    closeSync(file)
  }
}
