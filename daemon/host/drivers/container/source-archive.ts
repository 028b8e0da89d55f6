// Reads the tar of a mounted `source` from a slot, and writes its entries into a directory that an app may be changing.
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fsync,
  futimesSync,
  lchownSync,
  lutimesSync,
  openSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { FleetError, settings } from '../../../../protocol/index.ts'
import {
  type ContentReader,
  type Entry,
  entriesOf,
  type PathHandle,
  readRange,
  withFileReader,
} from '../../../../rollout/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { projectFileTime } from '../data/disk.ts'
import type { Owner } from './access.ts'

const { SOURCE_ROOT } = settings
const TEMPORARY = '.fleetd-new-file'
/** Up to this many files are synced one by one. For more, syncing their file system is faster. */
const MAX_SYNCED_FILES = 64

export type SourceFile = Exclude<Entry, { type: 'directory' }>

export interface FileSetting {
  readonly owner: Owner | undefined
  readonly mode: number
}

/** Opens the tar with this digest. Throws `refused` if the slot's image has none. */
export function withSourceArchive<T>(
  slot: string,
  { source, digest }: settings.MountedFile,
  use: (archive: SourceArchive) => Promise<T>,
): Promise<T> {
  const path = join(slot, 'blobs/sha256', String(digest))
  return withFileReader(path, reader => use(new SourceArchive(reader))).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT' || error.path !== path) throw error
    throw new FleetError('refused', `the release mounts ${source}, but does not hold its files; deploy it again`)
  })
}

export class SourceArchive {
  private written = 0

  constructor(private readonly reader: ContentReader) {}

  /** Lists the entries by their paths in the source. The first is the source itself, with the path ''. */
  async *entries(): AsyncGenerator<Entry> {
    let isFirst = true
    for await (const entry of entriesOf(this.reader, 'tar')) {
      // An engine would follow a link at the top to any path of the host.
      const isValid = isFirst
        ? entry.path === SOURCE_ROOT && entry.type !== 'symlink'
        : entry.path.startsWith(`${SOURCE_ROOT}/`)
      if (!isValid) throw malformed()
      isFirst = false
      yield { ...entry, path: entry.path.slice(SOURCE_ROOT.length + 1) }
    }
    if (isFirst) throw malformed()
  }

  async hashOf(entry: SourceFile): Promise<string> {
    const hash = createHash('sha256')
    if (entry.type === 'symlink') hash.update(entry.target)
    else await readRange(this.reader, entry, piece => hash.update(piece))
    return hash.digest('base64url').slice(0, 22)
  }

  /** Creates or replaces an entry of `parent` in one step, without following a link. */
  async write(entry: SourceFile, parent: PathHandle, name: string, setting: FileSetting): Promise<void> {
    const temporary = parent.entry(TEMPORARY)
    rmSync(temporary, { force: true })
    if (entry.type === 'file') await this.fill(openSync(temporary, 'wx', 0o600), entry, setting)
    else {
      symlinkSync(entry.target, temporary)
      if (setting.owner !== undefined) lchownSync(temporary, setting.owner.uid, setting.owner.gid)
      lutimesSync(temporary, projectFileTime(), projectFileTime())
    }
    renameSync(temporary, parent.entry(name))
  }

  /** Replaces the content of a regular file, so that the containers that mount this very file see the change. */
  overwrite(entry: Extract<Entry, { type: 'file' }>, file: PathHandle, setting: FileSetting): Promise<void> {
    return this.fill(openSync(file.path, constants.O_WRONLY | constants.O_TRUNC), entry, setting)
  }

  /** Makes what was written below `directory` survive a power cut. */
  async sync(directory: string): Promise<void> {
    if (this.written > MAX_SYNCED_FILES)
      await promisify(execFile)('sync', ['-f', directory], { cwd: '/', env: environmentWith({}) })
  }

  private async fill(
    file: number,
    entry: Extract<Entry, { type: 'file' }>,
    { owner, mode }: FileSetting,
  ): Promise<void> {
    try {
      await readRange(this.reader, entry, piece => writeFileSync(file, piece))
      if (owner !== undefined) fchownSync(file, owner.uid, owner.gid)
      fchmodSync(file, mode & 0o777)
      futimesSync(file, projectFileTime(), projectFileTime())
      if (++this.written <= MAX_SYNCED_FILES) await promisify(fsync)(file)
    } finally {
      closeSync(file)
    }
  }
}

const malformed = (): FleetError =>
  new FleetError('refused', 'the files that the release mounts are malformed; deploy it again')
