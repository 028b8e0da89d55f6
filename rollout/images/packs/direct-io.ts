import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'

/** The alignment of offset, length and memory for O_DIRECT (open(2)). It suits the block size of all common disks. */
export const BLOCK = 4096
/** The size of the aligned buffer: one write batch, plus room for the last append to overshoot the batch size. */
const BUFFER_BYTES = 5 * 1024 * 1024
/** The WebAssembly page size (core specification, 4.2.8). */
const WASM_PAGE_BYTES = 64 * 1024

declare const WebAssembly: { Memory: new (pages: { initial: number; maximum: number }) => { buffer: ArrayBuffer } }

/** Appends to a file with O_DIRECT, bypassing the page cache. Calls must not overlap. */
export interface DirectEnd {
  /**
   * Writes at `position` and pads with zeros to a block boundary. Returns false, possibly after a partial write, if
   * direct I/O is unsupported. Rejects on any other system error.
   */
  write(parts: readonly Uint8Array[], position: number): Promise<boolean>
  /** Discards the cached copy of the file's last blocks. Call it after writing to the file by other means. */
  changed(): void
  /** Closes the descriptor. The next write reopens it. */
  close(): Promise<void>
}

/** An idle aligned buffer, kept for reuse until the next full garbage collection. */
let spare: WeakRef<ArrayBuffer> | undefined

/**
 * Returns a page-aligned buffer, or undefined if allocation fails, as under `ulimit -v`. It uses WebAssembly memory,
 * the only page-aligned memory in Node.js.
 */
function takeAligned(): Buffer<ArrayBuffer> | undefined {
  const kept = spare?.deref()
  spare = undefined
  try {
    return Buffer.from(
      kept ??
        new WebAssembly.Memory({ initial: BUFFER_BYTES / WASM_PAGE_BYTES, maximum: BUFFER_BYTES / WASM_PAGE_BYTES })
          .buffer,
    )
  } catch {
    return undefined
  }
}

export function directEndOf(path: string): DirectEnd {
  let opened: FileHandle | undefined
  let isPossible = constants.O_DIRECT !== undefined
  /** The last blocks written. The next write starts partway through one of them, and must rewrite that whole block. */
  let last: { readonly position: number; readonly bytes: Buffer } | undefined

  const writeBlocks = async (
    file: FileHandle,
    aligned: Buffer,
    parts: readonly Uint8Array[],
    position: number,
  ): Promise<void> => {
    const known = last
    last = undefined
    let filled = position % BLOCK
    let start = position - filled
    if (known !== undefined && start >= known.position && position <= known.position + known.bytes.byteLength)
      known.bytes.copy(aligned, 0, start - known.position)
    else if (filled > 0) await file.read(aligned.fill(0, 0, BLOCK), 0, BLOCK, start)

    for (const part of parts)
      for (let at = 0; at < part.byteLength;) {
        if (filled === BUFFER_BYTES) {
          await writeAll(file, aligned, start)
          start += BUFFER_BYTES
          filled = 0
        }
        const some = Math.min(part.byteLength - at, BUFFER_BYTES - filled)
        aligned.set(some === part.byteLength ? part : part.subarray(at, at + some), filled)
        at += some
        filled += some
      }
    const end = Math.ceil(filled / BLOCK) * BLOCK
    await writeAll(file, aligned.fill(0, filled, end).subarray(0, end), start)
    const from = Math.max(0, end - 2 * BLOCK)
    last = { position: start + from, bytes: Buffer.from(aligned.subarray(from, end)) }
  }

  return {
    async write(parts, position) {
      if (!isPossible) return false
      opened ??= await open(path, constants.O_RDWR | constants.O_DIRECT).catch(() => undefined)
      const aligned = opened && takeAligned()
      if (opened === undefined || aligned === undefined) {
        isPossible = false
        return false
      }
      try {
        await writeBlocks(opened, aligned, parts, position)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EINVAL') throw error
        isPossible = false
      } finally {
        spare = new WeakRef(aligned.buffer)
      }
      return isPossible
    },
    changed() {
      last = undefined
    },
    async close() {
      const file = opened
      opened = undefined
      last = undefined
      await file?.close()
    },
  }
}

async function writeAll(file: FileHandle, bytes: Buffer, position: number): Promise<void> {
  for (let done = 0; done < bytes.byteLength;)
    done += (await file.write(bytes, done, bytes.byteLength - done, position + done)).bytesWritten
}
