import type { Digest, NodeId } from '../../../protocol/index.ts'
import { untilCalled } from '../../base/time-limit.ts'

/** The maximum size of a patch. A larger patch is cut off, and the rest of the image is fetched as chunks. */
export const MAX_PATCH_BYTES = 16 * 1024 * 1024
const MAX_CACHE_BYTES = 24 * 1024 * 1024
const MAX_PATCHES = 16
/** A patch that nobody has read for this long is dropped, so that an idle daemon holds none. */
const KEEP_MS = 10 * 60_000

export interface CachedWindow {
  /** The positions of the image chunks that this patch window produces, run-length encoded. */
  readonly targets: number[]
  readonly encoded: Uint8Array
}

/** A patch that can be read while it is still being computed or received. */
export interface CachedPatch {
  readonly image: Digest
  /** The peers that have requested this patch, in request order. */
  readonly readers: Set<NodeId>
  /** Aborted when the patch leaves the cache. */
  readonly dropped: AbortSignal
  /** Returns the patch's size in bytes, or undefined until it is complete. */
  size(): number | undefined
  /** Appends a window to the patch. Returns false, and adds nothing, if the patch is full or was dropped. */
  append(window: CachedWindow): boolean
  finish(): void
  drop(): void
  /** Waits for the window at index `at`. Returns `pending` if the signal aborts or the patch is dropped first. */
  window(at: number, signal: AbortSignal): Promise<CachedWindow | 'pending' | 'end'>
}

/** An in-memory LRU cache of image patches. */
export interface PatchCache {
  get(id: string): CachedPatch | undefined
  /** Starts an empty patch, in place of any other with this id. */
  begin(id: string, image: Digest): CachedPatch
  clear(): void
}

export function createPatchCache(): PatchCache {
  const entries = new Map<string, { patch: CachedPatch; bytes: number; expiry: NodeJS.Timeout }>()
  const evict = (): void => {
    for (const { patch } of entries.values()) {
      const bytes = [...entries.values()].reduce((sum, entry) => sum + entry.bytes, 0)
      if (entries.size <= MAX_PATCHES && bytes <= MAX_CACHE_BYTES) return
      patch.drop()
    }
  }
  return {
    get(id) {
      const entry = entries.get(id)
      if (entry === undefined) return undefined
      entries.delete(id)
      entries.set(id, entry)
      entry.expiry.refresh()
      return entry.patch
    },
    begin(id, image) {
      entries.get(id)?.patch.drop()
      const patch = growingPatch(image, bytes => {
        entry.bytes = bytes
        evict()
      })
      const entry = { patch, bytes: 0, expiry: setTimeout(patch.drop, KEEP_MS).unref() }
      patch.dropped.addEventListener('abort', () => {
        clearTimeout(entry.expiry)
        entries.delete(id)
      })
      entries.set(id, entry)
      evict()
      return patch
    },
    clear() {
      for (const { patch } of entries.values()) patch.drop()
    },
  }
}

function growingPatch(image: Digest, onGrown: (bytes: number) => void): CachedPatch {
  const windows: CachedWindow[] = []
  const dropping = new AbortController()
  const waiting = new Set<() => void>()
  let bytes = 0
  let isComplete = false
  const wakeReaders = (): void => {
    for (const wake of waiting) wake()
  }
  return {
    image,
    readers: new Set(),
    dropped: dropping.signal,
    size: () => (isComplete ? bytes : undefined),
    append(window) {
      if (dropping.signal.aborted || bytes + window.encoded.byteLength > MAX_PATCH_BYTES) return false
      bytes += window.encoded.byteLength
      windows.push(window)
      onGrown(bytes)
      wakeReaders()
      return true
    },
    finish() {
      isComplete = true
      wakeReaders()
    },
    drop() {
      dropping.abort()
      wakeReaders()
    },
    async window(at, signal) {
      while (at >= windows.length && !isComplete && !signal.aborted && !dropping.signal.aborted)
        await untilCalled(waiting, signal)
      return windows[at] ?? (isComplete ? 'end' : 'pending')
    },
  }
}
