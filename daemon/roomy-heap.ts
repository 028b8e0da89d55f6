import { setFlagsFromString } from 'node:v8'

/** How much the heap may grow between two full collections, of what the first left. Percent. */
const GROWTH = 100

let users = 0

/**
 * Has V8 collect less often while the work goes on. The daemon is started to keep its heap small (docs/decisions/0007), and so the
 * buffers that a transfer takes as it begins would set off one full collection after the other, each of which frees nothing (0064).
 */
export async function withRoomyHeap<T>(work: () => Promise<T>): Promise<T> {
  if (users++ === 0) setFlagsFromString(`--heap-growing-percent=${GROWTH}`)
  try {
    return await work()
  } finally {
    // 0 leaves it to V8 again.
    if (--users === 0) setFlagsFromString('--heap-growing-percent=0')
  }
}
