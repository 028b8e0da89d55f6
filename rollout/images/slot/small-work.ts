// Starting a thread costs more than all the work on a small image, so that work is done in the caller's thread.
import { type Dir, opendirSync } from 'node:fs'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { ImageLayout } from './entries.ts'

const MAX_IMAGE_BYTES = 4 * 1024 * 1024
/** The maximum number of entries in a tree that counts as small. Walking that many takes a few milliseconds. */
export const FEW_ENTRIES = 100
const SLICE_MS = 10

export const isSmall = ({ size }: ImageLayout): boolean => size <= MAX_IMAGE_BYTES

/**
 * Whether a tree has at most FEW_ENTRIES entries, including its root. Stops reading at that limit, and returns false on
 * any error.
 */
export function hasFewEntries(root: string): boolean {
  const directories = [root]
  let count = 1
  for (const path of directories) {
    let directory: Dir | undefined
    try {
      directory = opendirSync(path)
      for (let entry = directory.readSync(); entry !== null; entry = directory.readSync()) {
        if (++count > FEW_ENTRIES) return false
        if (entry.isDirectory()) directories.push(`${path}/${entry.name}`)
      }
    } catch {
      return false
    } finally {
      directory?.closeSync()
    }
  }
  return true
}

/** Splits synchronous work into time slices, and yields to the event loop between them. */
export class TimeSlices {
  #endsAt = performance.now() + SLICE_MS

  get isOver(): boolean {
    return performance.now() >= this.#endsAt
  }

  async next(): Promise<void> {
    await nextTurn()
    this.#endsAt = performance.now() + SLICE_MS
  }
}
