import type { CopiesOrder, Digest, Statement } from '../../../protocol/index.ts'

type Order = Statement<CopiesOrder>

/** The newest replica order per image. The result does not depend on arrival order or on duplicates. */
export interface CopyOrders {
  /** Merges an order. Returns false if it, or a newer one, is already known. */
  take(order: Order): boolean
  get(image: Digest): Order | undefined
  all(): readonly Order[]
}

export function createCopyOrders(): CopyOrders {
  const newest = new Map<Digest, Order>()
  return {
    take(order) {
      const before = newest.get(order.body.image)
      if (
        before !== undefined &&
        (before.clock > order.clock || (before.clock === order.clock && before.id >= order.id))
      )
        return false
      newest.set(order.body.image, order)
      return true
    },
    get: image => newest.get(image),
    all: () => [...newest.values()],
  }
}
