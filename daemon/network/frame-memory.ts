import type { FrameMemory } from './network.ts'

/** Shorter frames are left to Node.js, which cuts them from a pool of its own. Bytes. */
const SHORT = 4 * 1024
/** Memory comes in powers of two from here on, with room for what is said beside a chunk. Bytes. */
const SMALLEST = 32 * 1024
const BESIDE = 128
/** The longest run of chunks; for longer frames memory is taken anew each time. Bytes. */
const LONGEST = 512 * 1024
/** What may lie here unused: as much as is on its way at both ends of a fast transfer. Bytes. */
const MOST = 16 * 1024 * 1024
/** When nothing was taken for so long the transfer is over, and the memory goes back to the system. Milliseconds. */
const REST = 3_000

/** Memory that is taken anew each time. */
export const ordinaryMemory: FrameMemory = { take: bytes => Buffer.allocUnsafeSlow(bytes), giveBack: () => undefined }

/**
 * Memory for long frames that is used again. Taken from the system and given back for each chunk it costs a fifth of a transfer: the system clears every
 * page and takes it away from all threads, and V8 collects for every few tens of megabytes (docs/decisions/0042).
 */
export function createFrameMemory(): FrameMemory & {
  /** Bytes that lie here unused. */
  unused(): number
} {
  const free = new Map<number, ArrayBufferLike[]>()
  const taken = new WeakSet<ArrayBufferLike>()
  let unused = 0
  let resting = false
  let timer: NodeJS.Timeout | undefined

  const rest = (): void => {
    if (resting) {
      clearInterval(timer)
      timer = undefined
      free.clear()
      unused = 0
    }
    resting = true
  }
  return {
    take(bytes) {
      if (bytes < SHORT) return Buffer.allocUnsafe(bytes)
      if (bytes > LONGEST + BESIDE) return Buffer.allocUnsafeSlow(bytes)
      let size = SMALLEST
      while (size + BESIDE < bytes) size *= 2
      size += BESIDE
      resting = false
      let memory = free.get(size)?.pop()
      if (memory === undefined) memory = Buffer.allocUnsafeSlow(size).buffer
      else unused -= size
      taken.add(memory)
      return Buffer.from(memory, 0, bytes)
    },
    giveBack({ buffer }) {
      if (!taken.delete(buffer) || unused + buffer.byteLength > MOST) return
      const size = buffer.byteLength
      const same = free.get(size)
      if (same === undefined) free.set(size, [buffer])
      else same.push(buffer)
      unused += size
      timer ??= setInterval(rest, REST).unref()
    },
    unused: () => unused,
  }
}
