import { NO_HOLDER, type RolloutPhase, type RolloutStatusView } from '../../../protocol/index.ts'
import type { MemberLookup } from '../../cluster/members/lookup.ts'
import type { Holders } from '../../images/index.ts'
import type { Rollouts } from './rollouts.ts'

/** The phases in which hosts fetch the plan's image. */
const FETCHING: readonly RolloutPhase[] = ['canary', 'rolling', 'soaking']

/**
 * Adds to statuses and explanations that no live member has the image of a rollout. A host says so itself while it
 * fetches, but one that lacks even the manifest of a new app has no layer yet that could.
 */
export function withMissingImages(
  rollouts: Rollouts,
  holders: Pick<Holders, 'whyMissing'>,
  members: Pick<MemberLookup, 'find'>,
): Rollouts {
  const whyMissing = ({ phase, pending, image }: RolloutStatusView): string | undefined =>
    FETCHING.includes(phase) && pending > 0 && image !== null
      ? holders.whyMissing(image.digest, image.version)
      : undefined
  const append = (text: string, missing: string | undefined): string =>
    missing === undefined || text.includes(NO_HOLDER) ? text : [text, missing].filter(Boolean).join('; ')
  const annotated = (status: RolloutStatusView): RolloutStatusView => ({
    ...status,
    reason: append(status.reason, whyMissing(status)),
  })
  return {
    ...rollouts,
    status: async (group, signal) => annotated(await rollouts.status(group, signal)),
    list: () => rollouts.list().map(annotated),
    async explain(node, signal) {
      const text = await rollouts.explain(node, signal)
      const group = members.find(node)?.group
      const status = rollouts.list().find(each => each.group === group)
      return append(text, status && whyMissing(status))
    },
  }
}
