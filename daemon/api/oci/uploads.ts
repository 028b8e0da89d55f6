import { createHash, type Hash, randomUUID } from 'node:crypto'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { Digest } from '../../../protocol/index.ts'
import { OciError } from './errors.ts'
import { parseContentRange, uploadRange } from './ranges.ts'
import type { Staging } from './staging.ts'

export interface UploadLimits {
  /** Concurrent uploads. */
  readonly sessions: number
  /** Blobs that no manifest has named yet. */
  readonly staged: number
  /** Bytes of one blob. */
  readonly blob: number
  /** Bytes of all uploads and of the blobs that no manifest has named yet. */
  readonly total: number
  /** How long an upload may go without a request, in milliseconds. */
  readonly idle: number
  /** How long a request body may stall, in milliseconds. */
  readonly stall: number
}
export const UPLOAD_LIMITS: UploadLimits = {
  sessions: 64,
  staged: 4096,
  blob: 64 * 2 ** 30,
  total: 128 * 2 ** 30,
  idle: 3_600_000,
  stall: 60_000,
}

/** Disk space is reserved in steps of this size. */
const RESERVE_BYTES = 16 * 2 ** 20

/** A blob upload in progress. Its file is not synced, and it does not survive a restart. */
export interface BlobUpload {
  readonly id: string
  readonly repository: string
  /** Bytes received so far. */
  readonly bytes: number
}

/** A request's body and the headers that describe it. */
export interface UploadBody {
  readonly body: Readable | undefined
  readonly contentRange?: string | undefined
  readonly contentLength?: string | undefined
}

/** Uploads are streamed to files and hashed on the way, so they take almost no memory. */
export interface BlobUploads {
  begin(repository: string): Promise<BlobUpload>
  /** Throws `BLOB_UPLOAD_UNKNOWN`. */
  find(repository: string, id: string): BlobUpload
  /** Appends a body, which must start at the upload's end. If the client disconnects, the received part is kept. */
  append(upload: BlobUpload, incoming: UploadBody): Promise<void>
  /**
   * Appends the final body and durably stages the blob. On a mismatch, drops the upload and throws `DIGEST_INVALID`.
   */
  finish(upload: BlobUpload, digest: Digest, incoming: UploadBody): Promise<void>
  cancel(upload: BlobUpload): Promise<void>
  /** Cancels uploads that have been idle for too long. */
  sweep(now: number): Promise<void>
  close(): Promise<void>
}

interface Session extends BlobUpload {
  bytes: number
  hash: Hash
  readonly file: FileHandle
  readonly path: string
  touched: number
  busy: boolean
}

export function createUploads(
  staging: Staging,
  locationOf: (upload: BlobUpload) => string,
  /** Frees space for this many bytes if necessary. Returns false if they do not fit above `--min-free`. */
  makeRoom: (bytes: number) => Promise<boolean>,
  limits: UploadLimits = UPLOAD_LIMITS,
): BlobUploads {
  const sessions = new Map<string, Session>()

  const end = async (session: Session): Promise<void> => {
    sessions.delete(session.id)
    await session.file.close().catch(() => undefined)
    await rm(session.path, { force: true })
  }
  const sessionOf = ({ id }: BlobUpload): Session => {
    const session = sessions.get(id)
    if (session === undefined) throw unknown(id)
    return session
  }
  /** Allows one request per upload at a time, because concurrent writes would be interleaved. */
  const exclusively = async (upload: BlobUpload, work: (session: Session) => Promise<void>): Promise<void> => {
    const session = sessionOf(upload)
    if (session.busy)
      throw new OciError(409, 'BLOB_UPLOAD_INVALID', 'another request is writing to this upload; wait for it to finish')
    session.busy = true
    try {
      await work(session)
    } finally {
      session.busy = false
      session.touched = Date.now()
    }
  }
  const status = (session: Session): Readonly<Record<string, string>> => ({
    location: locationOf(session),
    range: uploadRange(session.bytes),
  })
  const outOfRange = (session: Session, message: string): OciError =>
    new OciError(416, 'BLOB_UPLOAD_INVALID', message, { headers: status(session) })

  const write = async (session: Session, { body, contentRange, contentLength }: UploadBody): Promise<void> => {
    const range = contentRange === undefined ? undefined : parseContentRange(contentRange)
    if (contentRange !== undefined && range === undefined)
      throw outOfRange(
        session,
        `Content-Range ${JSON.stringify(contentRange.slice(0, 80))} is not of the form FIRST-LAST`,
      )
    if (range !== undefined && range.start !== session.bytes)
      throw outOfRange(
        session,
        `this chunk starts at offset ${range.start}, but the upload continues at ${session.bytes}`,
      )
    const stated = range === undefined ? undefined : range.end - range.start + 1
    if (stated !== undefined && contentLength !== undefined && Number(contentLength) !== stated)
      throw outOfRange(session, `Content-Range says ${stated} bytes, Content-Length ${contentLength.slice(0, 20)}`)
    if (body === undefined) return
    const before = { bytes: session.bytes, hash: session.hash.copy() }
    await writeBody(session, body, limits)
    if (range !== undefined && session.bytes !== range.end + 1) {
      const received = session.bytes - before.bytes
      Object.assign(session, before)
      throw outOfRange(session, `Content-Range says ${stated} bytes, but ${received} were received`)
    }
  }
  const writeBody = async (session: Session, body: Readable, { stall }: UploadLimits): Promise<void> => {
    const timer = setTimeout(() => body.destroy(new Error(`no data received for ${stall / 1000} s`)), stall)
    let room = 0
    try {
      for await (const piece of body as AsyncIterable<Buffer>) {
        timer.refresh()
        assertRoom(session, piece.byteLength)
        if (room < piece.byteLength) {
          if (!(await makeRoom(RESERVE_BYTES))) throw full()
          room = RESERVE_BYTES
        }
        room -= piece.byteLength
        await session.file.write(piece, 0, piece.byteLength, session.bytes)
        session.hash.update(piece)
        session.bytes += piece.byteLength
      }
    } catch (error) {
      if (error instanceof OciError) {
        await end(session)
        throw error
      }
      if ((error as NodeJS.ErrnoException).code === 'ENOSPC') {
        await end(session)
        throw full()
      }
      throw new OciError(400, 'BLOB_UPLOAD_INVALID', `the request body was interrupted: ${(error as Error).message}`, {
        cause: error,
      })
    } finally {
      clearTimeout(timer)
    }
  }
  const assertRoom = (session: Session, more: number): void => {
    const headers = { connection: 'close' }
    if (session.bytes + more > limits.blob)
      throw new OciError(413, 'SIZE_INVALID', `the blob is over the limit of ${limits.blob} bytes`, {
        headers,
      })
    const all = [...sessions.values()].reduce((sum, { bytes }) => sum + bytes, staging.bytes())
    if (all + more > limits.total)
      throw new OciError(413, 'SIZE_INVALID', `pending uploads are over their total limit of ${limits.total} bytes`, {
        headers,
      })
  }

  return {
    async begin(repository) {
      if (sessions.size >= limits.sessions)
        throw new OciError(
          429,
          'TOOMANYREQUESTS',
          `${sessions.size} uploads are already in progress; try again later`,
          {
            headers: { 'retry-after': '5' },
          },
        )
      if (staging.count() >= limits.staged)
        throw new OciError(
          429,
          'TOOMANYREQUESTS',
          `${staging.count()} uploaded blobs are waiting for a manifest; push it before uploading more`,
        )
      const id = randomUUID()
      const path = join(staging.uploads, id)
      // Register the session before opening its file, so that concurrent requests cannot exceed the limit.
      const session = { id, repository, bytes: 0, hash: createHash('sha256'), path, touched: Date.now(), busy: true }
      sessions.set(id, session as unknown as Session)
      try {
        const opened: Session = Object.assign(session, { file: await open(path, 'wx', 0o600), busy: false })
        return opened
      } catch (error) {
        sessions.delete(id)
        throw error
      }
    },
    find(repository, id) {
      const session = sessions.get(id)
      if (session === undefined || session.repository !== repository) throw unknown(id)
      return session
    },
    append: (upload, incoming) => exclusively(upload, session => write(session, incoming)),
    finish: (upload, digest, incoming) =>
      exclusively(upload, async session => {
        await write(session, incoming)
        const actual = session.hash.copy().digest('hex')
        if (actual !== digest) {
          await end(session)
          throw new OciError(400, 'DIGEST_INVALID', `the content has digest sha256:${actual}, not sha256:${digest}`)
        }
        await session.file.truncate(session.bytes)
        await session.file.sync()
        await staging.add(digest, session.path, session.bytes)
        await end(session)
      }),
    cancel: upload => exclusively(upload, end),
    async sweep(now) {
      for (const session of sessions.values())
        if (!session.busy && now - session.touched > limits.idle) await end(session)
    },
    async close() {
      for (const session of [...sessions.values()]) await end(session)
    },
  }
}

const full = (): OciError =>
  new OciError(
    507,
    'UNAVAILABLE',
    'no room for the upload on the disk of this node; push to another node, or run "fleetctl image gc"',
    {
      headers: { connection: 'close' },
    },
  )

const unknown = (id: string): OciError =>
  new OciError(404, 'BLOB_UPLOAD_UNKNOWN', `unknown upload ${JSON.stringify(id.slice(0, 80))}; start the upload again`)
