// Reads from a plan which earlier images a host must install on its way to the plan's image.

import type { Digest } from '../identity/ids.ts'
import { LIMITS } from '../limits.ts'
import type { Plan } from '../statements/rollout.ts'

export type Barrier = Pick<Plan, 'image' | 'version'>

interface Path extends Pick<Plan, 'image' | 'milestones'> {
  readonly lineage: Readonly<Plan['lineage']>
}

/** The start of an image's digest, as a milestone lists it. */
export const prefixOf = (image: Digest): string => image.slice(0, LIMITS.digestPrefix)

/** Lists the images that hosts may not skip, oldest first. */
export const barriersOf = ({ lineage, milestones }: Omit<Path, 'image'>): Barrier[] =>
  (milestones ?? lineage).filter(({ barrier }) => barrier).map(({ image, version }) => ({ image, version }))

/** Lists the barriers between a host's image and the plan's, oldest first. An unknown image precedes all barriers. */
export function barriersAhead({ image, lineage, milestones }: Path, current: Digest): Barrier[] {
  const steps: readonly (Plan['lineage'][number] & { followers?: readonly string[] })[] = milestones ?? lineage
  const placeOf = (digest: Digest): number =>
    steps.findLastIndex(step => step.image === digest || step.followers?.includes(prefixOf(digest)))
  // When returning to an earlier image, ignore the barriers that came after it.
  const isEarlier = placeOf(image) >= 0 || lineage.some(past => past.image === image)
  const way = steps.slice(placeOf(current) + 1, isEarlier ? placeOf(image) + 1 : undefined)
  return barriersOf({ lineage: way }).filter(barrier => barrier.image !== image && image !== current)
}
