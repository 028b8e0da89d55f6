import { createHash, type Hash, randomUUID } from 'node:crypto'
import type { Readable } from 'node:stream'
import { type Digest, FleetError } from '../../../protocol/index.ts'
import type { BlobWriter, GrowingBlob } from './blob-writer.ts'
import { algorithmOf, type OciDigest } from './digests.ts'
import { OciError } from './errors.ts'
import { parseContentRange, uploadRange } from './ranges.ts'
import type { Staging } from './staging.ts'

export interface UploadLimits {
  /** The maximum number of concurrent uploads. */
  readonly sessions: number
  /** The maximum number of staged blobs: finished uploads that no manifest refers to yet. */
  readonly staged: number
  /** The maximum size of one blob, in bytes. */
  readonly blob: number
  /** The maximum total size of uploads in progress and staged blobs, in bytes. */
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

/** A blob upload in progress. It does not survive a restart. */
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

/** Streams blob uploads into the chunk store. The next garbage collection removes an abandoned upload's chunks. */
export interface BlobUploads {
  begin(repository: string): BlobUpload
  /** Looks up an upload in progress. Throws `BLOB_UPLOAD_UNKNOWN` if there is none. */
  find(repository: string, id: string): BlobUpload
  /**
   * Appends a request body, whose range must start where the upload currently ends. If the client disconnects, the
   * bytes received so far are kept.
   */
  append(upload: BlobUpload, incoming: UploadBody): Promise<void>
  /**
   * Appends the final body and durably stages the blob. If the content does not match the digest `name`, drops the
   * upload and throws `DIGEST_INVALID`.
   */
  finish(upload: BlobUpload, name: OciDigest, incoming: UploadBody): Promise<void>
  cancel(upload: BlobUpload): Promise<void>
  /** Cancels uploads that have been idle for too long. */
  sweep(now: number): void
  /** Waits for the requests in progress, then drops all uploads. The client connections must be closed first. */
  close(): Promise<void>
}

interface Session extends BlobUpload {
  bytes: number
  hash: Hash
  readonly blob: GrowingBlob
  touched: number
  /** The request in progress. Never rejects. */
  busy: Promise<unknown> | undefined
  /** True while the current request's body is arriving. Once false, the request is only waiting for the disk. */
  isReceiving: boolean
}

export function createUploads(
  staging: Staging,
  writer: BlobWriter,
  locationOf: (upload: BlobUpload) => string,
  limits: UploadLimits = UPLOAD_LIMITS,
): BlobUploads {
  const sessions = new Map<string, Session>()

  const end = (session: Session): void => {
    sessions.delete(session.id)
    session.blob.hold.release()
  }
  const sessionOf = ({ id }: BlobUpload): Session => {
    const session = sessions.get(id)
    if (session === undefined) throw unknown(id)
    return session
  }
  /** Allows one request per upload at a time, because concurrent writes would be interleaved. */
  const exclusively = async (upload: BlobUpload, work: (session: Session) => Promise<void>): Promise<void> => {
    // A client may resume an interrupted upload while the previous request is still writing to disk. Wait for those
    // writes to finish.
    if (!sessionOf(upload).isReceiving) await sessionOf(upload).busy
    const session = sessionOf(upload)
    if (session.busy !== undefined)
      throw new OciError(409, 'BLOB_UPLOAD_INVALID', 'another request is writing to this upload; wait for it to finish')
    const done = work(session).finally(() => {
      session.busy = undefined
      session.touched = Date.now()
    })
    session.busy = done.catch(() => undefined)
    await done
  }
  /** Awaits a write. A failed write leaves a gap in the blob, so the upload is then discarded. */
  const orEnd = <T>(session: Session, writing: Promise<T>): Promise<T> =>
    writing.catch(error => {
      end(session)
      throw error instanceof FleetError && error.code === 'no-space' ? full(error) : error
    })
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
        `this chunk starts at offset ${range.start}, but the upload expects offset ${session.bytes}`,
      )
    const stated = range === undefined ? undefined : range.end - range.start + 1
    if (stated !== undefined && contentLength !== undefined && Number(contentLength) !== stated)
      throw outOfRange(
        session,
        `Content-Range says ${stated} bytes, but Content-Length says ${contentLength.slice(0, 20)}`,
      )
    if (body === undefined) return
    const { blob } = session
    const before = { bytes: session.bytes, hash: session.hash.copy(), chunks: blob.refs.length, tail: blob.tail }
    await writeBody(session, body)
    if (range !== undefined && session.bytes !== range.end + 1) {
      const received = session.bytes - before.bytes
      Object.assign(session, { bytes: before.bytes, hash: before.hash })
      blob.refs.length = before.chunks
      blob.tail = before.tail
      throw outOfRange(session, `Content-Range says ${stated} bytes, but ${received} were received`)
    }
  }
  const writeBody = async (session: Session, body: Readable): Promise<void> => {
    const { stall } = limits
    let interruption: Error | undefined
    async function* pieces(): AsyncGenerator<Uint8Array> {
      const timer = setTimeout(() => body.destroy(new Error(`no data received for ${stall / 1000} s`)), stall)
      session.isReceiving = true
      try {
        for await (const piece of body as AsyncIterable<Buffer>) {
          timer.refresh()
          assertRoom(session, piece.byteLength)
          session.hash.update(piece)
          session.bytes += piece.byteLength
          yield piece
        }
      } catch (error) {
        if (error instanceof OciError) throw error
        // End the stream without throwing, so that the bytes received so far are stored.
        interruption = error as Error
      } finally {
        session.isReceiving = false
        clearTimeout(timer)
      }
    }
    await orEnd(session, writer.append(session.blob, pieces()))
    if (interruption !== undefined)
      throw new OciError(400, 'BLOB_UPLOAD_INVALID', `the request body was interrupted: ${interruption.message}`, {
        cause: interruption,
      })
  }
  /**
   * Computes an upload's SHA-512 from the stored chunks. Hashing every upload as it arrives would be wasteful: SHA-512
   * is rarely needed, and a client need not name the algorithm until its last request.
   */
  const sha512Of = async ({ blob, bytes }: Session): Promise<OciDigest> => {
    const hash = createHash('sha512')
    for await (const piece of staging.read(blob.refs, 0, bytes - blob.tail.byteLength)) hash.update(piece)
    return `sha512:${hash.update(blob.tail).digest('hex')}`
  }
  const assertRoom = (session: Session, more: number): void => {
    const headers = { connection: 'close' }
    if (session.bytes + more > limits.blob)
      throw new OciError(413, 'SIZE_INVALID', `the blob is over the limit of ${limits.blob} bytes`, {
        headers,
      })
    const all = [...sessions.values()].reduce((sum, { bytes }) => sum + bytes, staging.bytes())
    if (all + more > limits.total)
      throw new OciError(
        413,
        'SIZE_INVALID',
        `cannot accept more data: unfinished pushes to this registry would exceed their total limit of ${limits.total} bytes`,
        {
          headers,
        },
      )
  }

  return {
    begin(repository) {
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
          `${staging.count()} uploaded blobs are waiting for a manifest; push their manifests before uploading more`,
        )
      const session: Session = {
        id: randomUUID(),
        repository,
        bytes: 0,
        hash: createHash('sha256'),
        blob: writer.begin(),
        touched: Date.now(),
        busy: undefined,
        isReceiving: false,
      }
      sessions.set(session.id, session)
      return session
    },
    find(repository, id) {
      const session = sessions.get(id)
      if (session === undefined || session.repository !== repository) throw unknown(id)
      return session
    },
    append: (upload, incoming) => exclusively(upload, session => write(session, incoming)),
    finish: (upload, name, incoming) =>
      exclusively(upload, async session => {
        await write(session, incoming)
        const digest = session.hash.copy().digest('hex') as Digest
        const actual = algorithmOf(name) === 'sha256' ? `sha256:${digest}` : await orEnd(session, sha512Of(session))
        if (actual !== name) {
          end(session)
          throw new OciError(
            400,
            'DIGEST_INVALID',
            `the uploaded blob has digest ${actual}, but the client specified ${name}`,
          )
        }
        await orEnd(session, writer.finish(session.blob))
        await orEnd(session, staging.add(name, { digest, refs: session.blob.refs }))
        end(session)
      }),
    cancel: upload => exclusively(upload, async session => end(session)),
    sweep(now) {
      for (const session of sessions.values())
        if (session.busy === undefined && now - session.touched > limits.idle) end(session)
    },
    async close() {
      for (const session of [...sessions.values()]) {
        await session.busy
        end(session)
      }
    },
  }
}

const full = (cause: FleetError): OciError =>
  new OciError(507, 'UNAVAILABLE', `no room for the upload on this node: ${cause.message}`, {
    headers: { connection: 'close' },
  })

const unknown = (id: string): OciError =>
  new OciError(404, 'BLOB_UPLOAD_UNKNOWN', `unknown upload ${JSON.stringify(id.slice(0, 80))}; start the upload again`)
