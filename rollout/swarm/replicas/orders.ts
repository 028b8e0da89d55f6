import type { CopiesOrder, Digest, Statement } from '../../../protocol/index.ts'

type Order = Statement<CopiesOrder>

/** Keeps the newest replica order for each image, even if orders arrive out of sequence or more than once. */
export interface CopyOrders {
  /** Records an order. Returns false if the same order, or a newer one for that image, is already known. */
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
