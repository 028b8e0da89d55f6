/** The limit on bytes waiting for the disk. It fits three batches: one syncing, one writing and one filling. */
const WINDOW_BYTES = 12 * 1024 * 1024
/** The minimum size that a chunk counts for in the window, to cover its bookkeeping overhead. */
const MIN_CHARGE_BYTES = 64 * 1024

/** Bounds the bytes waiting for the disk, across all downloads. While it is full, reading from peers pauses. */
export interface WriteWindow {
  /** Counts `bytes` against the window until the promise settles. */
  enter(bytes: number, until: Promise<void>): void
  isFull(): boolean
  hasRoom(): Promise<void>
}

export function createWriteWindow(): WriteWindow {
  let inside = 0
  const waiting: (() => void)[] = []
  return {
    enter(size, until) {
      const bytes = Math.max(MIN_CHARGE_BYTES, size)
      inside += bytes
      void until.finally(() => {
        inside -= bytes
        if (inside < WINDOW_BYTES) for (const wake of waiting.splice(0)) wake()
      })
    },
    isFull: () => inside >= WINDOW_BYTES,
    async hasRoom() {
      while (inside >= WINDOW_BYTES) await new Promise<void>(resolve => waiting.push(resolve))
    },
  }
}
