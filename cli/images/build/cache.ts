import { randomUUID } from 'node:crypto'
import { constants } from 'node:fs'
import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { sha256 } from '../../../protocol/index.ts'
import type { ScanRecord } from '../../../protocol/tree/index.ts'
import { cacheDirectory, trim } from './cache-directory.ts'
import type { BuildRecord } from './known-chunks.ts'

/** The cache format version. Increment it when BuildRecord's fields or the meaning of its `identities` change. */
const FORMAT = 1
const MAX_FILES = 64
const MAX_BYTES = 256 * 1024 * 1024
const CHECKSUM_BYTES = 64

/** Stores one record. A cache is only an optimization, so its methods never reject. */
export interface Cache<T> {
  load(): Promise<T | undefined>
  save(record: T): Promise<void>
  forget(): Promise<void>
}

/** Stores the record of a source's last build. */
export type BuildCache = Cache<BuildRecord>

const ignore = (): undefined => undefined

export const openBuildCache = (env: NodeJS.ProcessEnv, kind: string, location: string): BuildCache | undefined =>
  openCache(env, 'builds', `${kind} ${location}`, MAX_FILES)

export const openScanCache = (env: NodeJS.ProcessEnv, location: string): Cache<ScanRecord> | undefined =>
  openCache(env, 'scans', location, MAX_FILES)

/** Opens an entry of the named cache. Returns undefined if caching is off or the user has no cache directory. */
export function openCache<T>(
  env: NodeJS.ProcessEnv,
  name: string,
  key: string,
  maxFiles: number,
): Cache<T> | undefined {
  const directory = cacheDirectory(env, name)
  if (directory === undefined) return undefined
  const file = join(directory, sha256(Buffer.from(`${FORMAT} ${key}`)))
  return {
    load: () => load<T>(file).catch(ignore),
    save: record => save(file, record, maxFiles).catch(ignore),
    forget: () => rm(file, { force: true }).catch(ignore),
  }
}

async function load<T>(file: string): Promise<T | undefined> {
  const handle = await open(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    const info = await handle.stat()
    // Only trust a file that no other user can write, because the cached record determines what gets signed.
    const isOwn = info.uid === process.geteuid?.() && (info.mode & 0o022) === 0
    if (!info.isFile() || !isOwn || info.size > MAX_BYTES) return undefined
    const bytes = await handle.readFile()
    const body = bytes.subarray(CHECKSUM_BYTES)
    return bytes.toString('latin1', 0, CHECKSUM_BYTES) === sha256(body) ? JSON.parse(body.toString()) : undefined
  } finally {
    await handle.close()
  }
}

/** Writes the record atomically, so that concurrent builds never read a partial file. */
async function save(file: string, record: unknown, maxFiles: number): Promise<void> {
  const body = Buffer.from(JSON.stringify(record))
  if (CHECKSUM_BYTES + body.byteLength > MAX_BYTES) return
  await mkdir(dirname(file), { recursive: true, mode: 0o700 })
  const temporary = `${file}.${randomUUID()}`
  try {
    await writeFile(temporary, [sha256(body), body], { flag: 'wx', mode: 0o600 })
    await rename(temporary, file)
  } finally {
    await rm(temporary, { force: true })
  }
  await trim(dirname(file), { files: maxFiles, bytes: MAX_BYTES })
}
