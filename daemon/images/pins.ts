import * as z from 'zod'
import { type Digest, decode, encode, parseDigest } from '../../protocol/index.ts'
import { createSerialQueue } from '../base/serial-queue.ts'
import type { DataDir } from '../base/state/index.ts'

const FILE = 'pins'
const pinsSchema = z.array(z.string().transform(parseDigest))

/**
 * The images that an operator has pinned to prevent their garbage collection. The list is written durably, since no
 * peer can restore it.
 */
export interface Pins {
  has(image: Digest): boolean
  all(): readonly Digest[]
  /** Resolves once the change is on disk. */
  set(image: Digest, pinned: boolean): Promise<void>
}

/** Loads the pins from the data directory. Throws if the file is corrupt. */
export async function openPins(store: Pick<DataDir, 'readFile' | 'writeDurably'>): Promise<Pins> {
  const bytes = await store.readFile(FILE)
  const pinned = new Set<Digest>(bytes === undefined ? [] : pinsSchema.parse(decode(bytes, Number.MAX_SAFE_INTEGER)))
  const serially = createSerialQueue()
  return {
    has: image => pinned.has(image),
    all: () => [...pinned],
    set: (image, wanted) =>
      serially(async () => {
        if (pinned.has(image) === wanted) return
        const next = wanted ? [...pinned, image] : [...pinned].filter(other => other !== image)
        await store.writeDurably(FILE, encode(next))
        if (wanted) pinned.add(image)
        else pinned.delete(image)
      }),
  }
}
