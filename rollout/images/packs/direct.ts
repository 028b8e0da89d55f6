import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'

/** Position, length and memory of a direct write are multiples of the disk's block (open(2), "O_DIRECT"), and this is one of all that are usual. Bytes. */
export const BLOCK = 4096
/** What is written at a time: a batch of the writer's, and the run that filled it. Bytes. */
const AT_A_TIME = 5 * 1024 * 1024
/** Of WebAssembly's memory (core specification, 4.2.8). Bytes. */
const PAGE = 64 * 1024

declare const WebAssembly: { Memory: new (pages: { initial: number; maximum: number }) => { buffer: ArrayBuffer } }

/** The end of one file, written past the system's cache (docs/decisions/0063). One call at a time. */
export interface DirectEnd {
  /**
   * Writes from `position` on, and zeros behind it to the end of a block. False where this system or file system cannot: a part may have been
   * written then. Rejects with any other error of the system.
   */
  write(parts: readonly Uint8Array[], position: number): Promise<boolean>
  /** The file was written in another way. */
  changed(): void
  /** Until the next write. */
  close(): Promise<void>
}

/** Memory that nobody writes from just now; the next full collection takes it. */
let spare: WeakRef<ArrayBuffer> | undefined

/** The one kind of memory in Node.js that begins where a page does. Undefined where there is none to be had, as under a limit on address space. */
function takeAligned(): Buffer<ArrayBuffer> | undefined {
  const kept = spare?.deref()
  spare = undefined
  try {
    return Buffer.from(kept ?? new WebAssembly.Memory({ initial: AT_A_TIME / PAGE, maximum: AT_A_TIME / PAGE }).buffer)
  } catch {
    return undefined
  }
}

export function directEndOf(path: string): DirectEnd {
  let opened: FileHandle | undefined
  let isPossible = constants.O_DIRECT !== undefined
  /** The last blocks that were written: the next write begins in one of them, and has to bring all of it. */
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
      for (let at = 0; at < part.byteLength; ) {
        if (filled === AT_A_TIME) {
          await writeAll(file, aligned, start)
          start += AT_A_TIME
          filled = 0
        }
        const some = Math.min(part.byteLength - at, AT_A_TIME - filled)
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
  for (let done = 0; done < bytes.byteLength; )
    done += (await file.write(bytes, done, bytes.byteLength - done, position + done)).bytesWritten
}
