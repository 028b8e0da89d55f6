import { realpath, stat } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { FleetError } from '../../protocol/index.ts'
import {
  cannotRead,
  isExecutable,
  quote,
  readDirectory,
  readExecutable,
  readFileEntry,
  readPlainFile,
} from '../../protocol/tree/index.ts'
import { openArchive } from './archive.ts'
import type { Content } from './content.ts'
import { selectionOf } from './selection.ts'

export interface SourceOptions {
  /** By default a directory is a tree, and anything else a file. */
  readonly kind?: 'tree' | 'file' | undefined
  /** gitignore-style patterns. `include` wins over `exclude`. */
  readonly exclude?: readonly string[] | undefined
  readonly include?: readonly string[] | undefined
}

/** Opens a directory, an archive or a file as the content of an image. The caller closes it. */
export async function openSource(path: string, options: SourceOptions, signal: AbortSignal): Promise<Content> {
  const location = resolve(path)
  const info = await stat(location, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'ENOENT' ? new FleetError('bad-input', `there is no ${location}`) : cannotRead(location, error)
  })
  const kind = options.kind ?? (info.isDirectory() ? 'tree' : 'file')
  const select = selectionOf(options.exclude, options.include)
  if (info.isDirectory()) {
    if (kind === 'file') throw new FleetError('bad-input', `${quote(location)} is a directory; use --kind tree`)
    return { kind, location, close, ...(await readDirectory(location, signal, { select })) }
  }
  if (!info.isFile()) throw new FleetError('bad-input', `${quote(location)} is neither a regular file nor a directory`)
  if (kind === 'file') return { kind, location, close, ...(await readPlainFile(location, info, signal)) }
  const file = readFileEntry(await realpath(location), basename(location), info)
  const archive = await openArchive(location, file, select, signal)
  if (archive !== undefined) return archive
  if (isExecutable(file)) return { kind, location, close, ...(await readExecutable(location, info, signal)) }
  throw new FleetError(
    'bad-input',
    `${quote(location)} is neither an archive (tar, tar.gz, tar.zst, tar.xz, zip) nor an executable; ` +
      'use the directory that holds it, or make it executable with "chmod +x" if it is a program',
  )
}

const close = async (): Promise<void> => undefined
