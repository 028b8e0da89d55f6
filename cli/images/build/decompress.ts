import { closeSync, createReadStream, openSync, readSync } from 'node:fs'
import { pipeline, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { createGunzip } from 'node:zlib'
import { FleetError } from '../../../protocol/errors.ts'

export type ArchiveCompression = 'gzip' | 'zstd' | 'xz' | 'bzip2'

const PIECE_BYTES = 64 * 1024
/**
 * The maximum number of empty outputs from the zstd decoder for one piece of input. More means that the decoder is
 * stuck, because each frame takes at least 8 bytes and yields at most one empty output.
 */
const MAX_EMPTY_RESULTS = PIECE_BYTES / 8 + 2

/** Detects the compression format from a file's first bytes. */
export function compressionOf(head: Buffer): ArchiveCompression | undefined {
  const magic = head.toString('hex', 0, 6)
  if (magic.startsWith('1f8b')) return 'gzip'
  if (/^425a683[1-9]3141/.test(magic)) return 'bzip2'
  // Also match a zstd skippable frame, because pzstd's output starts with one.
  if (/^(28b52ffd|5.2a4d18)/.test(magic)) return 'zstd'
  return magic === 'fd377a585a00' ? 'xz' : undefined
}

export async function compressionOfFile(path: string): Promise<ArchiveCompression | undefined> {
  return compressionOf(await buffer(createReadStream(path, { end: 5 })))
}

/** Streams a file's decompressed content. Throws if the file is truncated or fails its checksum. */
export function decompress(path: string, compression: ArchiveCompression | undefined): AsyncIterable<Uint8Array> {
  if (compression === 'zstd') return unzstd(path)
  if (compression === 'xz') return unxz(path)
  if (compression === 'bzip2') return unbzip2(path)
  const input = createReadStream(path)
  // The callback can ignore errors, because the returned stream also reports them to its reader.
  return compression === undefined ? input : pipeline(input, createGunzip({ chunkSize: PIECE_BYTES }), () => undefined)
}

async function* unxz(path: string): AsyncGenerator<Uint8Array> {
  const { XzReadableStream } = (await import('xz-decompress')).default
  const input = createReadStream(path)
  try {
    yield* new XzReadableStream(Readable.toWeb(input) as ReadableStream<Uint8Array>)
  } catch (cause) {
    throw new Error(
      'xz cannot decode the data; it is corrupt, or uses BCJ filters or a SHA-256 check, which are not supported',
      { cause },
    )
  } finally {
    input.destroy()
  }
}

/** Runs the system's bzip2. Container engines accept bzip2 archives, but they are too rare to bundle a decoder for. */
async function* unbzip2(path: string): AsyncGenerator<Uint8Array> {
  // Load child_process only when it is needed, to keep it out of fleetctl's startup.
  const { spawn } = process.getBuiltinModule('node:child_process')
  const child = spawn('bzip2', ['-dc', '--', path], { stdio: ['ignore', 'pipe', 'ignore'] })
  const exited = new Promise<number | null | Error>(done => child.once('error', done).once('close', done))
  try {
    yield* child.stdout
    const result = await exited
    if (result instanceof Error)
      throw new FleetError('bad-input', 'the file is compressed with bzip2, which is not installed; install bzip2')
    if (result !== 0) throw new Error('bzip2 cannot decode the data')
  } finally {
    child.kill()
  }
}

async function* unzstd(path: string): AsyncGenerator<Uint8Array> {
  const { ZSTDDecoder } = await import('zstddec/stream')
  const decoder = new ZSTDDecoder()
  await decoder.init()
  let emptyResults = 0
  function* input(): Generator<Uint8Array> {
    for (const piece of readPieces(path)) {
      emptyResults = 0
      yield piece
    }
  }
  try {
    for (const piece of decoder.decodeStreaming(input())) {
      // Yield to the event loop: the decoder is synchronous, and would delay Ctrl-C until the file is decoded.
      if (piece.byteLength > 0) yield await setImmediate(piece)
      // Detect a stuck decoder. On a decoding error, the library retries the same input forever instead of throwing.
      else if (++emptyResults > MAX_EMPTY_RESULTS) throw new Error('the zstd decoder stopped producing output')
    }
  } catch (cause) {
    throw new Error(
      'zstd cannot decode the data; it is corrupt, or uses a window over 128 MiB, which is not supported',
      { cause },
    )
  }
}

/** Reads a file synchronously, as the zstd decoder requires. Reuses one buffer, as the decoder copies each piece. */
function* readPieces(path: string): Generator<Uint8Array> {
  const file = openSync(path, 'r')
  try {
    const piece = Buffer.allocUnsafe(PIECE_BYTES)
    for (let length = readSync(file, piece); length > 0; length = readSync(file, piece)) yield piece.subarray(0, length)
  } finally {
    closeSync(file)
  }
}
