import { open } from 'node:fs/promises'
import { FleetError } from '../../../protocol/errors.ts'
import type { ContentReader } from './reader.ts'

const WINDOW_BYTES = 256 * 1024

/** Gives `use` random access to a file, such as a tar in a slot. */
export async function withFileReader<T>(path: string, use: (reader: ContentReader) => Promise<T>): Promise<T> {
  const file = await open(path)
  const window = Buffer.allocUnsafe(WINDOW_BYTES)
  let [start, end] = [0, 0]
  async function piece(from: number, to: number): Promise<Buffer> {
    if (from < start || from >= end) {
      const { bytesRead } = await file.read(window, 0, WINDOW_BYTES, from)
      if (bytesRead === 0) throw new FleetError('corrupt', `${path} was truncated while it was being read`)
      ;[start, end] = [from, from + bytesRead]
    }
    return window.subarray(from - start, Math.min(to, end) - start)
  }
  try {
    return await use({ size: (await file.stat()).size, piece })
  } finally {
    await file.close()
  }
}
