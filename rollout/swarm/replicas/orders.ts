import type { CopiesOrder, Digest, Statement } from '../../../protocol/index.ts'

type Order = Statement<CopiesOrder>

/** The newest word on each image: whatever the order in which they come, and however often, the same ones count. */
export interface CopyOrders {
  /** False when a newer one is known, or the same. */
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
