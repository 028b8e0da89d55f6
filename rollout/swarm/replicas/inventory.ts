import { type Digest, type Inventory, LIMITS, sha256 } from '../../../protocol/index.ts'

// A member can name few images in its vitals and may keep thousands. But everybody can work out which it is to keep, so it is enough
// that it says which of those it lacks, and proves to mean the same ones (docs/decisions/0044).

const digestOf = (assigned: readonly Digest[]): Digest => sha256(Buffer.from(assigned.toSorted().join('')))

/** What a keeper says of the images that are assigned to it; undefined while it lacks more than can be named. */
export function inventoryOf(assigned: readonly Digest[], isWhole: (image: Digest) => boolean): Inventory | undefined {
  const lacking = assigned.filter(image => !isWhole(image)).sort()
  return lacking.length > LIMITS.lackingCopies ? undefined : { of: digestOf(assigned), lacking }
}

/** Of the images that are assigned to a keeper in our view, those that it has said to hold in whole. None while its view is another. */
export const vouchedFor = (assigned: readonly Digest[], inventory: Inventory | null): readonly Digest[] =>
  inventory !== null && inventory.of === digestOf(assigned)
    ? assigned.filter(image => !inventory.lacking.includes(image))
    : []
