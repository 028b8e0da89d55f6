import { sized } from '../state/slots.ts'
import type { Doubts } from './suspicion-set.ts'

/**
 * The members in question, as three lists of one length in no order. A partition puts half of a fleet in question at once, and
 * they are all looked through many times a second.
 */
export interface Docket {
  readonly slots: readonly number[]
  readonly doubts: Doubts[]
  /** When each is to be looked at again: it does not count as failed before. */
  readonly lookAt: number[]
  /** Its index in the lists, good until the next `close`; -1 for one that is not in question. */
  indexOf(slot: number): number
  /** Opens its case, or changes what is held against it. Gives the index. */
  file(slot: number, doubts: Doubts): number
  close(slot: number): void
}

export function createDocket(): Docket {
  const slots: number[] = []
  const doubts: Doubts[] = []
  const lookAt: number[] = []
  /** By slot: its index and one, or 0. There are no more cases than MAX_MEMBERS, which 16 bits hold. */
  let filed = new Uint16Array(0)
  const indexOf = (slot: number): number => (slots.length > 0 && slot < filed.length ? filed[slot]! - 1 : -1)

  return {
    slots,
    doubts,
    lookAt,
    indexOf,
    file(slot, held) {
      let index = indexOf(slot)
      if (index < 0) {
        index = slots.push(slot) - 1
        lookAt.push(Number.POSITIVE_INFINITY)
        filed = sized(filed, slot)
        filed[slot] = index + 1
      }
      doubts[index] = held
      return index
    },
    close(slot) {
      const index = indexOf(slot)
      if (index < 0) return
      const last = slots.length - 1
      slots[index] = slots[last]!
      doubts[index] = doubts[last]!
      lookAt[index] = lookAt[last]!
      filed[slots[index]!] = index + 1
      filed[slot] = 0
      slots.pop()
      doubts.pop()
      lookAt.pop()
    },
  }
}
