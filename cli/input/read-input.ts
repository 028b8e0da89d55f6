import { createReadStream } from 'node:fs'
import { addAbortSignal, type Readable } from 'node:stream'

/**
 * Reads a file or a stream, or returns undefined as soon as it exceeds `maxBytes`. Counts the bytes instead of checking
 * the file size, because a device or a pipe has no size and may never end.
 */
export async function readUpTo(
  source: string | Readable,
  maxBytes: number,
  signal?: AbortSignal,
): Promise<Buffer | undefined> {
  const bytes = await readStart(source, maxBytes, signal)
  return bytes.byteLength > maxBytes ? undefined : bytes
}

/** Like `readUpTo`, but returns what it has read, which is more than `maxBytes` if the source is too large. */
export async function readStart(source: string | Readable, maxBytes: number, signal?: AbortSignal): Promise<Buffer> {
  const stream = typeof source === 'string' ? createReadStream(source) : source
  if (signal !== undefined) addAbortSignal(signal, stream)
  const parts: Buffer[] = []
  let size = 0
  for await (const part of stream) {
    parts.push(Buffer.from(part))
    size += parts.at(-1)!.byteLength
    if (size > maxBytes) break
  }
  return Buffer.concat(parts)
}
