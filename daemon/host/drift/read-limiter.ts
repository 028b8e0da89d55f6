import { setTimeout as sleep } from 'node:timers/promises'

/** How much is read between two sleeps. */
const BATCH_BYTES = 1024 * 1024

/** Limits reads to `rate` bytes a second. It sleeps once per batch, so that timers cost little. */
export function createReadPace(rate: number, signal: AbortSignal): (bytes: number) => Promise<void> {
  let read = 0
  return async bytes => {
    read += bytes
    if (read < BATCH_BYTES) return
    const rest = (read / rate) * 1_000
    read = 0
    await sleep(rest, undefined, { signal, ref: false })
  }
}
