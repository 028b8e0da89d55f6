import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { type Digest, type LayerDrift, type Millis, millis, toFleetError } from '../../../protocol/index.ts'
import { driftOf, type ImageStore } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { listingFileOf } from '../drivers/index.ts'
import type { MonitoredLayer, Tainter } from './tainter.ts'

/** The read rate of a drift scan. At this rate, a scan uses about 1% of a disk's bandwidth and 1% of a CPU core. */
const SCAN_BYTES_PER_SECOND = 8 * 1024 * 1024
/** How much is read between two sleeps. */
const BATCH_BYTES = 1024 * 1024
/** How long a scan waits for a lost image. The next scan continues the download. */
const FETCH_TIMEOUT_MS = 10 * 60_000

/** A `routine` scan reads a file only if its metadata has changed, or once a day. A `full` scan reads every file. */
type ScanDepth = 'routine' | 'full'

export interface Scanner {
  /** Compares all of a directory with its image. Unlike `scan`, it runs immediately and does not taint the slot. */
  diff(slot: MonitoredLayer, digest: Digest, directory: string, signal: AbortSignal): ReturnType<typeof driftOf>
  /** Taints the layer if its installed files differ from its image. Scans run one at a time. */
  scan(slot: MonitoredLayer, depth: ScanDepth, signal: AbortSignal): Promise<void>
  /** Returns the last scan of the layer's current install, or null if there was none. */
  lastResult(slot: MonitoredLayer): LayerDrift['compared']
  idle(): Promise<void>
}

export interface ScannerInit {
  readonly store: ImageStore
  readonly images: {
    isOffered(image: Digest): boolean
    fetch(image: Digest, options: { signal: AbortSignal }): Promise<unknown>
  }
  /** Pins an image against garbage collection while `work` runs. */
  readonly during: <T>(image: NonNullable<LayerDrift['image']>, work: () => Promise<T>) => Promise<T>
  readonly now: () => Millis
  readonly log: Logger
}

export function createScanner(init: ScannerInit, tainter: Tainter): Scanner {
  const { now, log } = init
  const scans = createSerialQueue()
  const compared = new Map<string, { install: string; result: LayerDrift['compared'] }>()

  const diff = (
    slot: MonitoredLayer,
    digest: Digest,
    directory: string,
    signal: AbortSignal,
    depth: ScanDepth = 'full',
  ): ReturnType<typeof driftOf> =>
    init.during(digest, () =>
      driftOf(init.store, digest, directory, {
        signal,
        ignore: slot.driver.settings().drift.ignore,
        listing: { file: listingFileOf(directory), readsAll: depth === 'full' },
        throttle: createReadThrottle(SCAN_BYTES_PER_SECOND, signal),
      }),
    )

  /** Like `diff`, but fetches the image from a peer if this host's store has lost it. */
  const diffOrFetch: typeof diff = (slot, digest, directory, signal, depth) =>
    diff(slot, digest, directory, signal, depth).catch(async error => {
      if (toFleetError(error).code !== 'not-found' || !init.images.isOffered(digest)) throw error
      await init.images.fetch(digest, { signal: timeLimit(FETCH_TIMEOUT_MS, signal) })
      return diff(slot, digest, directory, signal, depth)
    })

  const scan: Scanner['scan'] = (slot, depth, signal) =>
    scans(async () => {
      signal.throwIfAborted()
      const { digest, directory, slot: name, taints } = slot.driver.current()
      if (digest === undefined || directory === undefined) return
      // Skip a slot that an operator has opened for a hotfix: it is expected to differ from its image.
      if (taints.some(({ why }) => why === 'hotfix')) return
      const install = installOf(slot)
      const record = (result: LayerDrift['compared']) => compared.set(slot.name, { install, result })
      try {
        const drift = await diffOrFetch(slot, digest, directory, signal, depth)
        // The slot may have been replaced, or opened for a hotfix, during the scan.
        const after = slot.driver.current()
        if (installOf(slot) !== install || after.taints.some(({ why }) => why === 'hotfix')) return
        record({ at: now(), ...drift, differences: [...drift.differences], error: null })
        if (drift.total === 0) return
        const some = drift.differences.slice(0, 4).map(({ path, what }) => `${path} (${what})`)
        const writes = drift.differences.some(({ what }) => what === 'extra')
        const advice = writes
          ? '; programs should write data to $FLEET_DATA, and scratch files to their "writable" paths'
          : ''
        const more = drift.total > some.length ? ` and ${drift.total - some.length} more` : ''
        await tainter.taint(slot, {
          why: 'drift',
          reason: `slot ${name} differs from its image: ${some.join(', ')}${more}${advice}`.slice(0, 1024),
          by: '',
          due: millis(0),
        })
      } catch (error) {
        if (signal.aborted || installOf(slot) !== install) return
        const { message } = toFleetError(error)
        log.warn({ layer: slot.name, reason: message }, `failed to scan layer ${slot.name} for drift`)
        const none = { files: 0, bytes: 0, differences: [], total: 0 }
        record({ at: now(), ...none, error: message.slice(0, 1024) })
      }
    })

  const lastResult: Scanner['lastResult'] = slot => {
    const last = compared.get(slot.name)
    return last?.install === installOf(slot) ? last.result : null
  }

  return { diff, scan, lastResult, idle: () => scans(async () => undefined) }
}

/** Identifies the current install. A reinstall keeps the digest and slot names are reused, so the time counts too. */
function installOf({ driver }: MonitoredLayer): string {
  const { slot, digest, since } = driver.current()
  return `${slot} ${digest} ${since}`
}

/** Limits reads to `rate` bytes a second. To reduce timer overhead, it sleeps only after every BATCH_BYTES. */
function createReadThrottle(rate: number, signal: AbortSignal): (bytes: number) => Promise<void> {
  let read = 0
  return async bytes => {
    read += bytes
    if (read < BATCH_BYTES) return
    const rest = (read / rate) * 1_000
    read = 0
    await sleep(rest, undefined, { signal, ref: false })
  }
}
