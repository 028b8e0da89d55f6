/** The limit on bytes waiting for the disk. It fits three batches: one syncing, one writing and one filling. */
const WINDOW_BYTES = 12 * 1024 * 1024
/** Each chunk takes up at least this many bytes of the window, to account for bookkeeping overhead. */
const MIN_CHARGE_BYTES = 64 * 1024

/**
 * Limits the number of bytes waiting to be written to disk, across all downloads. Reading from peers pauses while the
 * window is full.
 */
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
