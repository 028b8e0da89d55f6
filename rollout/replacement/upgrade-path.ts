import { barriersAhead, type Digest, INSTALLED_SYSTEM, type Plan } from '../../protocol/index.ts'

/**
 * Returns the next image on a node's upgrade path: the first barrier after its current image, or else the plan's image.
 * A node on an unknown image passes through every barrier. A node with an empty slot has no state to migrate, and skips
 * all barriers.
 */
export function nextOnUpgradePath(
  plan: Pick<Plan, 'image' | 'version' | 'lineage' | 'milestones'>,
  current: Digest | null,
): { readonly image: Digest; readonly version: string } {
  const [barrier] = current === null || current === INSTALLED_SYSTEM ? [] : barriersAhead(plan, current)
  return barrier ?? { image: plan.image, version: plan.version }
}
