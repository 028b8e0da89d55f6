import type { FrameMemory } from '../network.ts'

/** The minimum size of a pooled frame. Smaller frames come from Node.js's own buffer pool. */
const MIN_POOLED_BYTES = 4 * 1024
/** The smallest pooled buffer size. Sizes double from here, and each buffer has extra room for a chunk's header. */
const SMALLEST_BUFFER_BYTES = 32 * 1024
const HEADER_BYTES = 128
/** The maximum size of a pooled frame, equal to the largest chunk message payload. */
const MAX_POOLED_BYTES = 512 * 1024
/** Cap on idle pooled memory: about what a fast transfer has in flight. */
const MAX_IDLE_BYTES = 16 * 1024 * 1024
/** The pool is emptied after this long without an allocation. */
const IDLE_MS = 3_000

/** An allocator without a pool. */
export const unpooledMemory: FrameMemory = { take: bytes => Buffer.allocUnsafeSlow(bytes), giveBack: () => undefined }

/**
 * Creates a buffer pool for large frames. Allocating a buffer for each chunk would spend a fifth of a transfer's CPU
 * time on page clearing and garbage collection.
 */
export function createFrameMemory(): FrameMemory & {
  /** Idle bytes in the pool. */
  unused(): number
} {
  const free = new Map<number, ArrayBufferLike[]>()
  const taken = new WeakSet<ArrayBufferLike>()
  let unused = 0
  let idle = false
  let timer: NodeJS.Timeout | undefined

  const releaseIfIdle = (): void => {
    if (idle) {
      clearInterval(timer)
      timer = undefined
      free.clear()
      unused = 0
    }
    idle = true
  }
  return {
    take(bytes) {
      if (bytes < MIN_POOLED_BYTES) return Buffer.allocUnsafe(bytes)
      if (bytes > MAX_POOLED_BYTES + HEADER_BYTES) return Buffer.allocUnsafeSlow(bytes)
      let size = SMALLEST_BUFFER_BYTES
      while (size + HEADER_BYTES < bytes) size *= 2
      size += HEADER_BYTES
      idle = false
      let memory = free.get(size)?.pop()
      if (memory === undefined) memory = Buffer.allocUnsafeSlow(size).buffer
      else unused -= size
      taken.add(memory)
      return Buffer.from(memory, 0, bytes)
    },
    giveBack({ buffer }) {
      if (!taken.delete(buffer) || unused + buffer.byteLength > MAX_IDLE_BYTES) return
      const size = buffer.byteLength
      const same = free.get(size)
      if (same === undefined) free.set(size, [buffer])
      else same.push(buffer)
      unused += size
      timer ??= setInterval(releaseIfIdle, IDLE_MS).unref()
    },
    unused: () => unused,
  }
}
