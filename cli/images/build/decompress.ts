import { createReadStream } from 'node:fs'
import { pipeline, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { FleetError } from '../../../protocol/errors.ts'
import { zstdFramesOf } from './zstd-frames.ts'

export type ArchiveCompression = 'gzip' | 'zstd' | 'xz' | 'bzip2'

const PIECE_BYTES = 64 * 1024
const MAX_ZSTD_WINDOW_BYTES = 128 * 1024 * 1024
const MAX_COMPLAINT_LENGTH = 8 * 1024

/** What the bundled xz decoder lacks, by its error code. Any other code means damage. */
const XZ_FEATURES: Readonly<Record<string, string>> = {
  4: 'a dictionary over 64 MiB',
  6: 'a BCJ filter, a delta filter or a SHA-256 check',
}

/** The limits are the largest that each compressor can be given. */
const PROGRAM_FLAGS = { bzip2: [], xz: ['--memlimit-decompress=2GiB'], zstd: ['--long=31'] } as const

/** A file cannot be decompressed here, although it may be intact. */
export class UnsupportedCompression extends FleetError {
  constructor(readonly how: string) {
    super('bad-input', `the file is compressed with ${how}`)
  }
}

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

/** Streams a file's decompressed content. Throws `UnsupportedCompression`, or a plain error if the file is damaged. */
export function decompress(path: string, compression: ArchiveCompression | undefined): AsyncIterable<Uint8Array> {
  if (compression === 'zstd') return unzstd(path)
  if (compression === 'xz') return unxz(path)
  if (compression === 'bzip2') return decodeWithProgram('bzip2', path)
  const input = createReadStream(path)
  // The callback can ignore errors, because the returned stream also reports them to its reader.
  return compression === undefined ? input : pipeline(input, createGunzip({ chunkSize: PIECE_BYTES }), () => undefined)
}

async function* unxz(path: string): AsyncGenerator<Uint8Array> {
  const { XzReadableStream } = (await import('xz-decompress')).default
  const input = createReadStream(path)
  let decodedBytes = 0
  try {
    for await (const piece of new XzReadableStream(Readable.toWeb(input) as ReadableStream<Uint8Array>)) {
      decodedBytes += piece.byteLength
      yield piece
    }
  } catch (cause) {
    // The library has no field for the decoder's error code.
    const feature = XZ_FEATURES[/error code (\d+)$/.exec((cause as Error).message)?.[1] ?? '']
    if (feature === undefined) throw new Error('xz cannot decode the data', { cause })
    // Each block has its own filters, so the decoder may have stopped in the middle of the file.
    yield* skipping(decodedBytes, decodeWithProgram('xz', path, feature))
  } finally {
    input.destroy()
  }
}

async function* skipping(bytes: number, pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let left = bytes
  for await (const piece of pieces) {
    if (left < piece.byteLength) yield piece.subarray(left)
    left = Math.max(0, left - piece.byteLength)
  }
}

/** Runs the system's decompressor, for a format or a `feature` of one that is too rare to bundle a decoder for. */
async function* decodeWithProgram(
  program: keyof typeof PROGRAM_FLAGS,
  path: string,
  feature?: string,
): AsyncGenerator<Uint8Array> {
  // Load child_process only when it is needed, to keep it out of fleetctl's startup.
  const { spawn } = process.getBuiltinModule('node:child_process')
  const child = spawn(program, ['-dcq', ...PROGRAM_FLAGS[program], '--', path], { stdio: ['ignore', 'pipe', 'pipe'] })
  const exited = new Promise<number | null | Error>(done => child.once('error', done).once('close', done))
  let complaint = ''
  child.stderr.on('data', chunk => (complaint = `${complaint}${chunk}`.slice(0, MAX_COMPLAINT_LENGTH)))
  try {
    yield* child.stdout
    const result = await exited
    if (result === 0) return
    const format = feature === undefined ? program : `${program} and ${feature}`
    if (result instanceof Error)
      throw new UnsupportedCompression(`${format}, which is not supported without that program; install ${program}`)
    if (feature === undefined) throw new Error(`${program} cannot decode the data`)
    // Leave the verdict to the program, which may be too old for the file.
    const why = complaint.trim().split('\n')[0]!.split(': ').at(-1)!.trim() || `exit code ${result}`
    throw new UnsupportedCompression(`${format}, and the installed ${program} cannot decode it (${why})`)
  } finally {
    child.kill()
  }
}

async function* unzstd(path: string): AsyncGenerator<Uint8Array> {
  const { length, windowBytes, needsDictionary } = zstdFramesOf(path)
  if (needsDictionary)
    throw new UnsupportedCompression('zstd and a dictionary, which is not supported; compress it without one')
  if (windowBytes > MAX_ZSTD_WINDOW_BYTES) return yield* decodeWithProgram('zstd', path, 'a window over 128 MiB')
  // The decoder would take anything that is no frame for the end of the file.
  if (length === undefined) throw new Error('zstd cannot decode the data')
  const decoder = createZstdDecompress({ chunkSize: PIECE_BYTES })
  try {
    yield* pipeline(createReadStream(path, { end: length - 1 }), decoder, () => undefined)
  } catch (cause) {
    throw new Error('zstd cannot decode the data', { cause })
  }
}
