import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type ChunkRef, type Digest, decodeEntries, encodeIndex, FleetError, sha256 } from '../../../protocol/index.ts'
import type { ChunkReader, ChunkWriter, Hold, OciBlob } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { syncDirectory, writeDurably } from '../../base/state/index.ts'
import { algorithmOf, hexOf, type OciDigest } from './digests.ts'

/** How long a blob is kept if no manifest refers to it. */
export const RETENTION_MS = 24 * 3_600_000
/** A staged blob's record file starts with a checksum, the hex SHA-256 of the chunk index that follows it. */
const CHECKSUM_BYTES = 64
/** Matches a record file's name: the blob's SHA-256, followed by the SHA-512 if the blob was uploaded under one. */
const RECORD_NAME = /^([0-9a-f]{64})(?:-([0-9a-f]{128}))?$/
const recordNameOf = (name: OciDigest, { digest }: OciBlob): string =>
  algorithmOf(name) === 'sha256' ? digest : `${digest}-${hexOf(name)}`

/**
 * Uploaded blobs that are waiting for their manifest. Each blob's chunks are kept in the store and listed in a record
 * file. Staged blobs survive a restart and expire after a day.
 */
export interface Staging {
  /** Returns a staged blob, or undefined if it is not staged or one of its chunks was lost. */
  get(name: OciDigest): OciBlob | undefined
  /** Durably records a blob whose chunks are stored, and protects them from garbage collection. */
  add(name: OciDigest, blob: OciBlob): Promise<void>
  /** Streams the byte range [start, end). */
  read(refs: readonly ChunkRef[], start: number, end: number): AsyncGenerator<Uint8Array>
  remove(name: OciDigest): Promise<void>
  /** The total size of all staged blobs. */
  bytes(): number
  count(): number
  /** Removes expired blobs. */
  sweep(now: number): Promise<void>
}

interface Staged {
  readonly blob: OciBlob
  readonly size: number
  readonly since: number
  readonly hold: Hold
}

export const sizeOf = (refs: readonly ChunkRef[]): number => refs.reduce((sum, { length }) => sum + length, 0)

/**
 * Loads the staged blobs. Must run before the store's first garbage collection, which would otherwise delete the blobs'
 * chunks.
 */
export async function openStaging(directory: string, store: ChunkReader & ChunkWriter): Promise<Staging> {
  const folder = join(directory, 'staged')
  if ((await mkdir(folder, { recursive: true, mode: 0o700 })) !== undefined)
    for (const parent of [directory, join(directory, '..')]) await syncDirectory(parent)
  const known = new Map<OciDigest, Staged>()
  const inTurn = createSerialQueue()
  const remember = (name: OciDigest, blob: OciBlob, since: number): void => {
    const hold = store.hold()
    for (const { digest } of blob.refs) hold.keep(digest)
    known.get(name)?.hold.release()
    known.set(name, { blob, size: sizeOf(blob.refs), since, hold })
  }
  const remove = (name: OciDigest): Promise<void> =>
    inTurn(async () => {
      const staged = known.get(name)
      if (staged === undefined) return
      staged.hold.release()
      known.delete(name)
      await rm(join(folder, recordNameOf(name, staged.blob)), { force: true })
    })

  for (const file of await readdir(folder)) {
    const path = join(folder, file)
    const [, digest, sha512] = RECORD_NAME.exec(file) ?? []
    const name: OciDigest = sha512 === undefined ? `sha256:${digest}` : `sha512:${sha512}`
    const refs = digest === undefined ? undefined : await readRecord(path)
    if (refs === undefined) await rm(path, { force: true, recursive: true })
    else remember(name, { digest: digest as Digest, refs }, (await stat(path)).mtimeMs)
  }

  return {
    get(name) {
      const blob = known.get(name)?.blob
      return blob?.refs.every(({ digest }) => store.has(digest)) ? blob : undefined
    },
    add: (name, blob) =>
      inTurn(async () => {
        const index = encodeIndex(blob.refs)
        await writeDurably(join(folder, recordNameOf(name, blob)), Buffer.concat([Buffer.from(sha256(index)), index]))
        remember(name, blob, Date.now())
      }),
    read: (refs, start, end) => readRange(store, refs, start, end),
    remove,
    bytes: () => [...known.values()].reduce((sum, { size }) => sum + size, 0),
    count: () => known.size,
    async sweep(now) {
      for (const [name, { since }] of known) if (now - since > RETENTION_MS) await remove(name)
    },
  }
}

/** Reads a staged blob's chunk list. Returns undefined for a damaged file, so the client uploads the blob again. */
async function readRecord(path: string): Promise<ChunkRef[] | undefined> {
  const record = await readFile(path).catch(() => Buffer.alloc(0))
  const index = record.subarray(CHECKSUM_BYTES)
  return record.toString('latin1', 0, CHECKSUM_BYTES) === sha256(index) ? decodeEntries(index) : undefined
}

async function* readRange(
  store: ChunkReader,
  refs: readonly ChunkRef[],
  start: number,
  end: number,
): AsyncGenerator<Uint8Array> {
  let at = 0
  for (const { digest, length } of refs) {
    const [from, to] = [Math.max(0, start - at), Math.min(length, end - at)]
    at += length
    if (from >= to) continue
    const chunk = await store.get(digest)
    if (chunk === undefined)
      throw new FleetError('unavailable', `chunk ${digest.slice(0, 12)} of the blob was lost; push the blob again`)
    yield chunk.bytes.subarray(from, to)
  }
}
