/** The shortest period over which the load is measured. */
const SAMPLE_MS = 250
/** The utilization above which a receiver could hardly handle more data, however fast it arrived. */
const BUSY_SHARE = 0.75

/**
 * Measures whether a download is limited by this host's processor. To a sender that looks the same as a slow link, but
 * compression would make it worse.
 */
export interface ReceiverLoad {
  /** Whether the event loop or decompression was occupied for most of the last sample. */
  isBusy(): boolean
  /** Counts the time until `work` settles as time spent decompressing. */
  decompressing<T>(work: Promise<T>): Promise<T>
}

/** Reads the time, and the total for which the event loop has been active, both in milliseconds. */
type LoopClock = () => { readonly now: number; readonly active: number }

const eventLoopClock: LoopClock = () => ({ now: performance.now(), active: performance.eventLoopUtilization().active })

export function createReceiverLoad(clock = eventLoopClock): ReceiverLoad {
  let start = clock()
  let isBusy = false
  let pending = 0
  let decompressingMs = 0
  let countedUntil = start.now
  const count = (now: number): void => {
    if (pending > 0) decompressingMs += now - countedUntil
    countedUntil = now
  }
  return {
    isBusy() {
      const end = clock()
      if (end.now - start.now < SAMPLE_MS) return isBusy
      count(end.now)
      isBusy = Math.max(end.active - start.active, decompressingMs) > BUSY_SHARE * (end.now - start.now)
      start = end
      decompressingMs = 0
      return isBusy
    },
    decompressing(work) {
      count(clock().now)
      pending += 1
      return work.finally(() => {
        count(clock().now)
        pending -= 1
      })
    },
  }
}
