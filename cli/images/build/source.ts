import { realpath, stat } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import {
  type CredentialRules,
  cannotRead,
  isExecutable,
  type PathSelection,
  quote,
  readDirectory,
  readFileEntry,
  readPlainFile,
  readSingleFile,
} from '../../../protocol/tree/index.ts'
import { openArchive } from './archive.ts'
import { openScanCache } from './cache.ts'
import type { Content } from './content.ts'
import { assertCompletePackage, isPackageFile } from './package-file.ts'

export interface SourceOptions extends CredentialRules {
  /** The image kind. Defaults to `tree` for a directory, and to `file` for anything else. */
  readonly kind?: 'tree' | 'file' | undefined
  /** Selects which paths of a directory or an archive to include. By default, all are included. */
  readonly select?: PathSelection | undefined
  /** Whether to keep a package such as app.jar as a single file. By default it is unpacked like any zip. */
  readonly keepsPackages?: boolean
  /** The environment that locates the cache. Without it, a directory's files are all searched for keys again. */
  readonly env?: NodeJS.ProcessEnv
}

/** Opens a directory, an archive or a file as the content of an image. The caller closes it. */
export async function openSource(path: string, options: SourceOptions, signal: AbortSignal): Promise<Content> {
  const location = resolve(path)
  const info = await stat(location, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'ENOENT'
      ? new FleetError('bad-input', `the source path ${location} does not exist`)
      : cannotRead(location, error)
  })
  const kind = options.kind ?? (info.isDirectory() ? 'tree' : 'file')
  const rules = { ...options, select: options.select ?? keepAll }
  if (info.isDirectory()) {
    if (kind === 'file') throw new FleetError('bad-input', `${quote(location)} is a directory; use --kind tree`)
    const scanCache = options.env && openScanCache(options.env, location)
    return { kind, location, close, ...(await readDirectory(location, signal, { ...rules, scanCache })) }
  }
  if (!info.isFile()) throw new FleetError('bad-input', `${quote(location)} is neither a regular file nor a directory`)
  if (kind === 'file') return { kind, location, close, ...(await readPlainFile(location, info, signal, rules)) }
  const file = readFileEntry(await realpath(location), basename(location), info)
  if (options.keepsPackages === true && isPackageFile(file)) {
    await assertCompletePackage(location)
    return { kind, location, close, ...(await readSingleFile(location, info, signal, rules)) }
  }
  const archive = await openArchive(location, file, rules, signal)
  if (archive !== undefined) return archive
  if (isExecutable(file))
    return { kind, location, close, ...(await readSingleFile(location, info, signal, rules, { addedMode: 0o100 })) }
  throw new FleetError(
    'bad-input',
    `${quote(location)} is neither an archive (tar, tar.gz, tar.zst, tar.xz, zip) nor an executable; ` +
      'use its parent directory, or make it executable with "chmod +x" if it is a program',
  )
}

const keepAll: PathSelection = () => 'keep'
const close = async (): Promise<void> => undefined
