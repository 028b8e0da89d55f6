// fleetd 0.1 to 0.3 draft a plan as reversible even if it follows an aborted rollout of an irreversible image.
import { type RolloutDraft, type RolloutStatusView, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readHistory } from '../find.ts'

/**
 * Handles the history "A completed, B aborted, C completed" when C is undone: drafts a rollback to A, from which the
 * caller learns whether B's image is irreversible. Returns undefined if there is no such B.
 */
export async function draftPastAbort(
  context: Context,
  { group, generation, phase }: RolloutStatusView,
): Promise<RolloutDraft | undefined> {
  if (phase !== 'done') return undefined
  const { generations } = await readHistory(context, { group })
  const layer = generations.find(past => past.generation === generation)?.layer
  const earlier = generations
    .filter(past => past.layer === layer && past.generation < generation)
    .sort((a, b) => a.generation - b.generation)
  const to = earlier.findLast(past => past.phase === 'done')
  if (to === undefined || !earlier.some(past => past.phase === 'aborted' && past.generation > to.generation))
    return undefined
  const query = { layer: to.layer, image: to.image.digest, select: [] }
  return context.client.call('GET /v1/rollouts/:group/draft', { params: { group }, query }).catch(error => {
    // Ignore `not-found`: hosts can roll back to their previous image even if this daemon cannot find that image.
    if (toFleetError(error).code !== 'not-found') throw error
    return undefined
  })
}
