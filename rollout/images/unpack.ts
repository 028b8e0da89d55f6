import { chmod, lstat, mkdir, open, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { extract, type Header } from 'tar-stream'
import { FleetError } from '../../protocol/index.ts'
import { isPrivate, MAX_ENTRIES, MAX_NAME_BYTES, MAX_PATH_BYTES } from '../../protocol/tree/index.ts'
import { guardTar } from './tar-guard.ts'

/**
 * Unpacks a canonical tar into an empty directory and syncs it. Throws `refused`, without writing outside the
 * directory, for an entry that escapes it (absolute path, `..`, through a symbolic link), has an unsupported type, is a
 * duplicate, precedes its parent directory, or has a name that is too long or not UTF-8.
 */
export async function unpackTree(
  content: AsyncIterable<Uint8Array>,
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  const tar = extract()
  let feedError: unknown
  const feeding = pipeline(Readable.from(guardTar(content), { objectMode: false }), tar as unknown as Writable, {
    signal,
  }).catch((error: unknown) => {
    feedError ??= error
    tar.destroy(error as Error)
  })
  const directories = new Set<string>([directory])
  let entries = 0
  try {
    for await (const entry of tar) {
      const { header } = entry
      entries += 1
      if (entries > MAX_ENTRIES) throw new FleetError('refused', `the image has more than ${MAX_ENTRIES} entries`)
      // Validate the path first, so that nothing is created for a refused entry.
      const target = await safePath(directory, header)
      switch (header.type) {
        case 'directory':
          await rejectDuplicate(header, mkdir(target, { mode: 0o700 }))
          if (!isPrivate('directory', header.mode ?? 0o755)) await chmod(target, 0o755)
          directories.add(target)
          entry.resume()
          break
        case 'symlink':
          await rejectDuplicate(header, symlink(linkOf(header), target))
          entry.resume()
          break
        case 'file':
          await rejectDuplicate(header, writeNew(target, entry as AsyncIterable<Uint8Array>, header, signal))
          break
        default:
          throw new FleetError(
            'refused',
            `the image holds ${JSON.stringify(header.name)} of type ${header.type}; only files, directories and symbolic links are unpacked`,
          )
      }
    }
  } catch (error) {
    throw unpackable(feedError ?? error)
  } finally {
    tar.destroy()
    await feeding
  }
  if (feedError !== undefined) throw unpackable(feedError)
  for (const path of directories) await sync(path)
}

/** Reports tar parser errors as a bad image. Disk errors and aborts pass through unchanged. */
function unpackable(error: unknown): unknown {
  if (error instanceof FleetError || (error as NodeJS.ErrnoException).code !== undefined) return error
  if (error instanceof Error && error.name !== 'AbortError')
    return new FleetError('refused', `the image cannot be unpacked: ${error.message}`, { cause: error })
  return error
}

/** Turns EEXIST into `refused`: the directory started empty, so the image lists the path twice. */
async function rejectDuplicate(header: Header, made: Promise<unknown>): Promise<void> {
  try {
    await made
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST')
      throw new FleetError('refused', `the image holds the path ${JSON.stringify(header.name)} twice`)
    throw error
  }
}

function linkOf({ name, linkname }: Header): string {
  if (linkname == null || linkname === '' || linkname.includes('\0') || Buffer.byteLength(linkname) > MAX_PATH_BYTES)
    throw new FleetError(
      'refused',
      `the image holds the symbolic link ${JSON.stringify(name)}, whose target is empty, too long or invalid`,
    )
  return linkname
}

/** Unpacks an image of kind `file` as a single file named `image`. */
export async function unpackFile(
  content: AsyncIterable<Uint8Array>,
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  await writeNew(join(directory, 'image'), content, {}, signal)
  await sync(directory)
}

/** Creates and syncs a file, with a mode that ignores the umask. An mtime of zero is not applied. */
async function writeNew(
  path: string,
  content: AsyncIterable<Uint8Array>,
  { mode = 0o644, mtime }: Partial<Pick<Header, 'mode' | 'mtime'>>,
  signal: AbortSignal,
): Promise<void> {
  const file = await open(path, 'wx', 0o600)
  try {
    await writeFile(file, content, { signal })
    await file.chmod(mode & 0o755)
    if (mtime !== undefined && mtime.getTime() > 0) await file.utimes(mtime, mtime)
    await file.sync()
  } finally {
    await file.close()
  }
}

async function safePath(directory: string, header: Header): Promise<string> {
  const { name } = header
  const refused = (why: string): FleetError =>
    new FleetError('refused', `the image holds the path ${JSON.stringify(name.slice(0, 200))}, which ${why}`)
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (name.startsWith('/') || name.includes('\0') || parts.includes('..') || parts.length === 0)
    throw refused('leads out of its directory')
  // The tar parser replaces invalid UTF-8 with U+FFFD, which no path in a valid image contains.
  if (name.includes('\ufffd')) throw refused('is not valid UTF-8')
  if (Buffer.byteLength(name) > MAX_PATH_BYTES || parts.some(part => Buffer.byteLength(part) > MAX_NAME_BYTES))
    throw refused('is too long for a file system')
  let path = directory
  for (const part of parts.slice(0, -1)) {
    path = join(path, part)
    const info = await lstat(path).catch(() => undefined)
    if (info?.isSymbolicLink()) throw refused('leads through a symbolic link')
    if (info?.isDirectory() !== true) throw refused('has no parent directory in the image')
  }
  return join(directory, ...parts)
}

async function sync(path: string): Promise<void> {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}
