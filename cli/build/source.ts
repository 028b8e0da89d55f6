import { realpath, stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { FleetError } from '../../protocol/index.ts'
import { cannotRead, quote, readDirectory, readFileEntry } from '../../protocol/tree/index.ts'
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
  const info = await stat(location).catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'ENOENT' ? new FleetError('bad-input', `there is no ${location}`) : cannotRead(location, error)
  })
  const kind = options.kind ?? (info.isDirectory() ? 'tree' : 'file')
  const close = async (): Promise<void> => undefined
  if (info.isDirectory()) {
    if (kind === 'file') throw new FleetError('bad-input', `${quote(location)} is a directory; use --kind tree`)
    return { kind, close, ...(await readDirectory(location, signal, selectionOf(options.exclude, options.include))) }
  }
  if (!info.isFile() || kind === 'tree')
    throw new FleetError('bad-input', `${quote(location)} is neither a regular file nor a directory`)
  const file = readFileEntry(await realpath(location), 'image', info)
  return { kind, close, warnings: [], bytes: () => file.read() }
}
