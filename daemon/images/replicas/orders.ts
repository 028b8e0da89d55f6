import {
  COPIES_ORDER,
  type CopiesOrder,
  type Digest,
  mayOrderCopies,
  open,
  type Statement,
} from '../../../protocol/index.ts'
import { createCopyOrders } from '../../../rollout/index.ts'
import type { Audit } from '../../cluster/audit/index.ts'
import type { Trust } from '../../cluster/trust/index.ts'

/**
 * The signed orders that set each image's replica count. An order applies only while the policy authorizes its signers.
 */
export interface ReplicaOrders {
  /**
   * Merges a verified order, or throws `corrupt` if it is malformed. Set `before` for an order loaded at startup, to
   * skip the audit entry.
   */
  take(statement: Uint8Array, before: boolean): void
  get(image: Digest): Statement<CopiesOrder> | undefined
  all(): readonly Statement<CopiesOrder>[]
}

export interface ReplicaOrdersInit {
  readonly trust: Pick<Trust, 'authority' | 'demand'>
  readonly note: Audit['note']
  readonly onChange: () => void
}

export function createReplicaOrders({ trust, note, onChange }: ReplicaOrdersInit): ReplicaOrders {
  const orders = createCopyOrders()
  const counts = (order: Statement<CopiesOrder>): boolean => {
    const authority = trust.authority()
    return authority !== undefined && mayOrderCopies(authority, order)
  }
  return {
    take(statement, before) {
      const order = open(COPIES_ORDER, trust.demand().fleet, statement)
      if (!orders.take(order)) return
      const { image, name, version, copies } = order.body
      if (!before)
        note({
          kind: 'copies',
          subject: `${name}:${version}`,
          by: order.signers.join(' '),
          text: `replica count of image ${name}:${version} set to ${copies}`,
          detail: { image, copies: `${copies}` },
        })
      onChange()
    },
    get(image) {
      const order = orders.get(image)
      return order !== undefined && counts(order) ? order : undefined
    },
    all: () => orders.all().filter(counts),
  }
}
