// Drafts the parts of a plan that follow from the layer's earlier images.

import type { MemberSnapshot } from '../../../membership/index.ts'
import { barriersOf, type Digest, isReachable, type Manifest, type RolloutDraft } from '../../../protocol/index.ts'
import type { AppState, PlanLookup } from '../../../rollout/index.ts'
import { lineageOf } from './lineage.ts'
import { irreversibleSince, irreversibleSinceTarget, milestonesOf } from './milestones.ts'

export type Constraints = Pick<
  RolloutDraft,
  'lineage' | 'milestones' | 'followsIrreversible' | 'lostBarriers' | 'abortedIrreversible' | 'goesBackPast'
>

/** What the fleet still has of a layer's earlier images. */
export interface PastImages {
  manifestOf(image: Digest): Promise<Pick<Manifest, 'barrier' | 'reversible'> | undefined>
  /** Whether a reachable member has the whole image. */
  isHeld(image: Digest): boolean
}

export async function constraintsOf(
  app: AppState,
  plans: PlanLookup,
  image: Digest | undefined,
  members: readonly MemberSnapshot[],
  images: PastImages,
): Promise<Constraints> {
  const past = pastOf(app)
  const flags = new Map(
    await Promise.all(past.map(async ({ image }) => [image, await images.manifestOf(image)] as const)),
  )
  const milestones = milestonesOf(app, plans, image => flags.get(image))
  const lineage = lineageOf(past, milestones ?? [], image => flags.get(image))
  const lostBarriers = barriersOf({ lineage, milestones }).flatMap(({ image }) => (images.isHeld(image) ? [] : image))
  const aborted = irreversibleSinceTarget(app, plans, milestones ?? [])
  const isTarget = image === app.target?.image
  // fleetctl checks the hosts of its plan against `abortedIrreversible`. The others would follow when they return.
  const goesBackPast = isTarget
    ? hasAbsentHostOnAborted(app, members) && aborted
    : image !== undefined && irreversibleSince(app, plans, milestones ?? [], image)
  return {
    lineage,
    ...(milestones && { milestones }),
    ...(lostBarriers.length > 0 && { lostBarriers }),
    ...(aborted !== undefined && !isTarget && { followsIrreversible: aborted }),
    ...(app.target?.hold && { abortedIrreversible: app.target.hold.irreversible }),
    ...(typeof goesBackPast === 'string' && { goesBackPast }),
  }
}

function hasAbsentHostOnAborted({ group, layer, target }: AppState, members: readonly MemberSnapshot[]): boolean {
  const aborted: readonly (Digest | null)[] = target?.hold?.irreversible.filter(image => image !== target.image) ?? []
  return members
    .filter(member => member.group === group && member.status !== 'left' && !isReachable(member))
    .some(({ layers }) => layers.some(each => each.layer === layer && aborted.includes(each.digest)))
}

/**
 * Lists the images of the layer's completed generations, oldest first. An image that was rolled out twice keeps only its
 * last entry.
 */
function pastOf({ history, phase }: AppState): AppState['history'] {
  const kept = history.filter(past => (past.end?.phase ?? phase) === 'done')
  return kept.filter(({ image }, at) => kept.findLastIndex(other => other.image === image) === at)
}
