// Completes a tree that restic or tar has unpacked. restic does not record where a file has holes, and before 0.16.1 it
// damages the target of a link that is not UTF-8. So a snapshot has notes on both.
import {
  chmodSync,
  constants,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  unlinkSync,
} from 'node:fs'
import type { CopyJob } from './messages.ts'
import { PIECE_BYTES, SET_ID, setOwnerAndTime } from './mirror.ts'
import { fillHoles, punchHole, setModificationTime } from './system-calls.ts'
import {
  attributesOf,
  entryOf,
  errorCode,
  joined,
  openDirectory,
  openFile,
  pathOf,
  piecesOf,
  readAt,
  statOf,
  using,
} from './tree.ts'

export type Note =
  | { readonly type: 'sparse'; readonly path: Buffer }
  | { readonly type: 'symlink'; readonly path: Buffer; readonly target: Buffer }

const MAX_NOTES_BYTES = 256 * 1024 * 1024
const HOLE_BYTES = 4096
const ZEROS = Buffer.alloc(HOLE_BYTES)

/** One line for each note: its type, its path and any target, the last two in base64. */
export const formatNotes = (notes: readonly Note[]): string =>
  notes
    .map(
      note =>
        `${note.type} ${note.path.toString('base64')} ${'target' in note ? note.target.toString('base64') : ''}\n`,
    )
    .join('')

/** Maps the type and path of each note to its target. */
function readNotes(file: string): Map<string, string> | undefined {
  if (!existsSync(file) || !lstatSync(file).isFile() || statSync(file).size > MAX_NOTES_BYTES) return undefined
  const lines = readFileSync(file, 'latin1').split('\n')
  return new Map(lines.map(line => line.split(' ')).map(([type, path, target = '']) => [`${type} ${path}`, target]))
}

/** Applies the notes, if there are any, and deletes device files, which would give the app the host's devices. */
export function finishRestored({ path: top, notes: notesFile, isTrusted }: Extract<CopyJob, { type: 'finish' }>): void {
  const notes = readNotes(notesFile)
  const visit = (directory: number, above: Buffer): void => {
    const { mtimeNs } = statOf(directory)
    for (const name of readdirSync(pathOf(directory), 'buffer')) {
      const [entry, path] = [entryOf(directory, name), joined(above, name)]
      const info = lstatSync(entry, { bigint: true })
      const noteOf = (type: Note['type']): string | undefined => notes?.get(`${type} ${path.toString('base64')}`)
      if (!isTrusted && info.isFile() && (Number(info.mode) & SET_ID) !== 0) chmodSync(entry, Number(info.mode) & 0o777)
      if (info.isDirectory()) using(openDirectory(entry), below => visit(below, path))
      else if (info.isBlockDevice() || info.isCharacterDevice()) unlinkSync(entry)
      else if (info.isSymbolicLink() && noteOf('symlink') !== undefined) {
        unlinkSync(entry)
        symlinkSync(Buffer.from(noteOf('symlink')!, 'base64'), entry)
        setOwnerAndTime(entry, attributesOf(info))
      } else if (info.isFile() && noteOf('sparse') !== undefined) change(entry, digHoles)
      else if (info.isFile() && notes !== undefined && info.nlink === 1n && info.blocks * 512n < info.size)
        change(entry, fillHoles)
    }
    if (statOf(directory).mtimeNs !== mtimeNs) setModificationTime(Buffer.from(pathOf(directory)), mtimeNs, 'follow')
  }
  using(openDirectory(top), directory => visit(directory, Buffer.alloc(0)))
}

/** Changes where a file has holes. A daemon that is not root leaves a read-only file as it is. */
function change(entry: Buffer, how: (descriptor: number, size: number) => void): void {
  try {
    using(openFile(entry, constants.O_RDWR), descriptor => {
      const { size, mtimeNs } = statOf(descriptor)
      how(descriptor, Number(size))
      setModificationTime(entry, mtimeNs)
    })
  } catch (error) {
    if (errorCode(error) !== 'EACCES') throw error
  }
}

function digHoles(descriptor: number, size: number): void {
  const buffer = Buffer.alloc(PIECE_BYTES)
  for (const piece of piecesOf({ descriptor, size }, PIECE_BYTES)) {
    const bytes = piece.isHole ? Buffer.alloc(0) : readAt(descriptor, buffer, piece)
    for (let end = 0; end < bytes.length; end += HOLE_BYTES) {
      const start = end
      while (bytes.subarray(end, end + HOLE_BYTES).equals(ZEROS)) end += HOLE_BYTES
      if (end > start) punchHole(descriptor, { offset: piece.offset + start, length: end - start })
    }
  }
}
