import { setFlagsFromString } from 'node:v8'

/** How much the heap may grow between two full collections, of what the first left. Percent. */
const GROWTH = 100
/** By then a transfer has the buffers that it needs, or is a slow one and needs few. Milliseconds. */
const FOR = 10_000

let timer: NodeJS.Timeout | undefined

/**
 * Has V8 collect less often for a while. The daemon is started to keep its heap small (docs/decisions/0007), and so the buffers that a
 * transfer takes as it begins would set off one full collection after the other, each of which frees nothing (0064).
 */
export function giveHeapRoom(): void {
  setFlagsFromString(`--heap-growing-percent=${GROWTH}`)
  clearTimeout(timer)
  // 0 leaves it to V8 again.
  timer = setTimeout(() => setFlagsFromString('--heap-growing-percent=0'), FOR).unref()
}
