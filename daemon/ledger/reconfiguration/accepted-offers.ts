import * as z from 'zod'
import { decode, encode, fields, type Millis } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DataDir } from '../../base/state/index.ts'

const FILE = 'voter-offers'
const fileSchema = z.array(z.tuple([fields.label, fields.counter]))

export interface AcceptedOffer {
  /**
   * The ledger epoch in which this node was invited to become a voter. When that epoch ends, it may be a voter in the
   * next.
   */
  readonly epoch: number
  /** When this node agreed to become a voter. Absent if that was before this daemon started. */
  readonly at?: Millis
}

type Offers = ReadonlyMap<string, AcceptedOffer>

/**
 * The latest accepted invitation for this node to become a voter, per group. Invitations are stored on disk because the
 * proposed voter change can still commit after this node restarts.
 */
export interface AcceptedOffers {
  /** Returns all accepted offers, after pending writes have finished. */
  all(): Promise<Offers>
  add(group: string, epoch: number, at: Millis): Promise<void>
  forget(isSettled: (group: string, epoch: number) => boolean): Promise<void>
}

export function createAcceptedOffers(dataDir: Pick<DataDir, 'readFile' | 'writeDurably'>): AcceptedOffers {
  const enqueue = createSerialQueue()
  let stored: Offers | undefined

  async function load(): Promise<Offers> {
    if (stored !== undefined) return stored
    const bytes = await dataDir.readFile(FILE)
    const entries = bytes === undefined ? [] : fileSchema.parse(decode(bytes, Number.MAX_SAFE_INTEGER))
    stored = new Map(entries.map(([group, epoch]) => [group, { epoch }]))
    return stored
  }

  const update = (change: (offers: Offers) => Offers): Promise<void> =>
    enqueue(async () => {
      const before = await load()
      const after = change(before)
      const entries = [...after].map(([group, { epoch }]) => [group, epoch] as const)
      if (after.size !== before.size || entries.some(([group, epoch]) => before.get(group)?.epoch !== epoch))
        await dataDir.writeDurably(FILE, encode(entries))
      stored = after
    })

  return {
    all: () => enqueue(load),
    add: (group, epoch, at) =>
      update(offers => new Map(offers).set(group, { epoch: Math.max(epoch, offers.get(group)?.epoch ?? 0), at })),
    forget: isSettled =>
      update(offers => new Map([...offers].filter(([group, { epoch }]) => !isSettled(group, epoch)))),
  }
}
