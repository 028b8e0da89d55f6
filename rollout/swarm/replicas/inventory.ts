import { type Digest, type Inventory, LIMITS, sha256 } from '../../../protocol/index.ts'

// A health report can list only a few images, but a member may hold thousands. Every node can compute the member's
// assignment, so the member reports only a digest of that assignment and the images that it still lacks.

const digestOf = (assigned: readonly Digest[]): Digest => sha256(Buffer.from(assigned.toSorted().join('')))

/** Summarises a holder's assigned images. Undefined while it lacks more than a report can list. */
export function inventoryOf(assigned: readonly Digest[], isWhole: (image: Digest) => boolean): Inventory | undefined {
  const lacking = assigned.filter(image => !isWhole(image)).sort()
  return lacking.length > LIMITS.lackingCopies ? undefined : { of: digestOf(assigned), lacking }
}

/** The assigned images that a holder reports as complete. Empty if it computed a different assignment. */
export const vouchedFor = (assigned: readonly Digest[], inventory: Inventory | null): readonly Digest[] =>
  inventory !== null && inventory.of === digestOf(assigned)
    ? assigned.filter(image => !inventory.lacking.includes(image))
    : []
