/** A third of it is synced and a third written while the rest gathers (docs/decisions/0060). Bytes. */
const MOST = 12 * 1024 * 1024
/** What a chunk counts at least, for what it takes beside its bytes. */
const A_CHUNK = 64 * 1024

/** What is on its way to the disk, of all downloads together. While it is full, peers are read no further. */
export interface Room {
  /** So many bytes are in it until the promise settles. */
  enter(bytes: number, until: Promise<void>): void
  isFull(): boolean
  hasRoom(): Promise<void>
}

export function createRoom(): Room {
  let inside = 0
  const waiting: (() => void)[] = []
  return {
    enter(size, until) {
      const bytes = Math.max(A_CHUNK, size)
      inside += bytes
      void until.finally(() => {
        inside -= bytes
        if (inside < MOST) for (const wake of waiting.splice(0)) wake()
      })
    },
    isFull: () => inside >= MOST,
    async hasRoom() {
      while (inside >= MOST) await new Promise<void>(resolve => waiting.push(resolve))
    },
  }
}
