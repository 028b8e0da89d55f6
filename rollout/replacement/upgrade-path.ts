import { type Digest, INSTALLED_SYSTEM, type Plan } from '../../protocol/index.ts'

/**
 * Returns the next image on a node's upgrade path: the first barrier (required intermediate image) after its current
 * image, or else the plan's image. A node on an unknown image passes through every barrier. A node with an empty slot
 * has no state to migrate, and skips all barriers.
 */
export function nextOnUpgradePath(
  { image, version, lineage }: Pick<Plan, 'image' | 'version' | 'lineage'>,
  current: Digest | null,
): { readonly image: Digest; readonly version: string } {
  // A first install or a reinstall needs no intermediate versions. Check for a reinstall explicitly, because the image
  // of an aborted rollout may be missing from `lineage`, the list of earlier images.
  if (current === null || current === INSTALLED_SYSTEM || current === image) return { image, version }
  // When returning to an earlier image, ignore the required intermediate images (barriers) that came after it.
  const end = lineage.findIndex(past => past.image === image)
  const way = end < 0 ? lineage : lineage.slice(0, end)
  const at = lineage.findLastIndex(past => past.image === current)
  return way.slice(at + 1).find(past => past.barrier) ?? { image, version }
}
