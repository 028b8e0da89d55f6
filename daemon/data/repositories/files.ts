// The files of a restic repository. Each is written once, and all but `config` are named by their SHA-256.
import { createHash, type Hash } from 'node:crypto'
import { type FileHandle, link, mkdir, open, readdir, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, FleetError } from '../../../protocol/index.ts'
import { unlessMissing } from '../../base/state/index.ts'

const DIRECTORIES = ['keys', 'data', 'index', 'snapshots'] as const
export const FILE_KINDS = ['config', ...DIRECTORIES] as const
/** Enough for several terabytes. */
export const MAX_LIST_BYTES = 32 * 1024 * 1024

const LINE = new RegExp(`^(${FILE_KINDS.join('|')}) ([0-9a-f]{64}) (\\d{1,12})$`)

export interface RepositoryFile {
  readonly kind: (typeof FILE_KINDS)[number]
  readonly digest: Digest
  readonly size: number
}

export const pathIn = (root: string, { kind, digest }: Omit<RepositoryFile, 'size'>): string =>
  kind === 'config' ? join(root, kind) : join(root, kind, kind === 'data' ? digest.slice(0, 2) : '', digest)

export const formatList = (files: readonly RepositoryFile[]): Buffer =>
  Buffer.from(files.map(({ kind, digest, size }) => `${kind} ${digest} ${size}\n`).join(''))

export const parseList = (bytes: Buffer): RepositoryFile[] =>
  bytes
    .toString('latin1')
    .split('\n')
    .slice(0, -1)
    .map(line => {
      const [, kind, digest, size] = LINE.exec(line) ?? []
      if (kind === undefined) throw new FleetError('corrupt', "a repository's list of files is malformed")
      return { kind, digest, size: Number(size) } as RepositoryFile
    })

export const sizeOf = (files: readonly RepositoryFile[]): number => files.reduce((sum, { size }) => sum + size, 0)

/** Spare buffers for reading. A new one for each piece would swell the daemon until its next garbage collection. */
const buffers: Buffer[] = []

/** Adds a file's content to a hash, and returns its size. */
export async function hashInto(hash: Hash, file: FileHandle, signal?: AbortSignal): Promise<number> {
  const buffer = buffers.pop() ?? Buffer.allocUnsafe(256 * 1024)
  try {
    for (let size = 0; ; signal?.throwIfAborted()) {
      const { bytesRead } = await file.read(buffer, 0, buffer.length, size)
      if (bytesRead === 0) return size
      hash.update(buffer.subarray(0, bytesRead))
      size += bytesRead
    }
  } finally {
    if (buffers.length < 2) buffers.push(buffer)
  }
}

/** Undefined if the file cannot be read. */
export async function digestOf(path: string, signal?: AbortSignal): Promise<Digest | undefined> {
  try {
    const [hash, file] = [createHash('sha256'), await open(path)]
    await hashInto(hash, file, signal).finally(() => file.close())
    return hash.digest('hex') as Digest
  } catch (error) {
    if (['ENOENT', 'EIO', 'EISDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined
    throw error
  }
}

/** Lists what is in a repository's directory. */
export async function scan(root: string): Promise<RepositoryFile[]> {
  const config = await digestOf(join(root, 'config'))
  const found: Omit<RepositoryFile, 'size'>[] = config === undefined ? [] : [{ kind: 'config', digest: config }]
  for (const kind of DIRECTORIES)
    for (const path of (await unlessMissing(readdir(join(root, kind), { recursive: true }))) ?? [])
      if (/(^|\/)[0-9a-f]{64}$/.test(path)) found.push({ kind, digest: path.slice(-64) as Digest })
  const files: RepositoryFile[] = []
  for (const file of found) files.push({ ...file, size: (await stat(pathIn(root, file))).size })
  return files
}

/** Gives `to` hard links to these files of `from`, and returns the directories that changed. Missing files are skipped. */
export async function linkFiles(from: string, to: string, files: readonly RepositoryFile[]): Promise<string[]> {
  const directories = new Set([
    to,
    ...DIRECTORIES.map(name => join(to, name)),
    ...files.map(file => dirname(pathIn(to, file))),
  ])
  for (const directory of directories) await mkdir(directory, { recursive: true, mode: 0o700 })
  for (const file of files)
    await link(pathIn(from, file), pathIn(to, file)).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST' && error.code !== 'ENOENT') throw error
    })
  return [...directories]
}
