import { FleetError, type RolloutDraft, type RolloutStatusView, toFleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { warnOfIgnored } from '../input/flag-warnings.ts'
import { groupOr } from '../nodes/find.ts'
import { assertOperator } from '../trust/authority.ts'
import { signerOf } from '../trust/signer.ts'
import { flagsFor, hasEnded, type RolloutRef, readHistory, rolloutToOrder } from './find.ts'
import { goBack, type Image, imageName } from './go-back.ts'
import { repeatInHistory } from './legacy/repeat.ts'
import { assertReversible } from './plan/compose.ts'
import type { RolloutStartOptions } from './start.ts'

type Options = RolloutStartOptions & { readonly app?: string; readonly to?: number }

export async function undo(context: Context, { app, to, ...flags }: Options): Promise<number> {
  const group = await groupOr(context, flags.group)
  const signer = await signerOf(context)
  if (to !== undefined) {
    const way = { group, ...(await completed(context, { group, app }, to)), prepare: () => ({}) }
    assertOperator(signer.authority, signer.key.publicKey, context.keyFile)
    return goBack(context, signer, way, { reason: `back to generation ${to}`, ...flags })
  }
  const status = await rolloutToOrder(context, { group, app })
  const { generation, image } = status
  const repeat = await findRepeat(context, status)
  if (repeat === undefined || image === null) {
    const back = await draftPastAbort(context, status)
    if (back?.goesBackPast === undefined) warnOfIgnored(context, flags, ['force'], 'without --to')
    else if (flags.force !== true) assertReversible(back)
    return goBack(context, signer, status, { ...flags, detach: true })
  }
  const { layer, earlier } = repeat
  if (earlier === undefined)
    throw new FleetError(
      'refused',
      `cannot undo generation ${generation}: it redeployed the same image (${image.version}), and there is no previous image to roll back to; ${hasEnded(status) ? 'roll out a different image' : `end it with: fleetctl rollout abort ${flagsFor(status)}`}`,
    )
  context.hint(
    `Generation ${generation} redeployed the same image (${image.version}), so a new rollout will go back to ${imageName(earlier)}.`,
  )
  return goBack(
    context,
    signer,
    { group, app: layer, from: image, to: earlier, repeat: status, prepare: hosts => paceOf(status, hosts) },
    { reason: `undo of generation ${generation}`, ...flags, detach: true },
  )
}

/**
 * Handles the history "A completed, B aborted, C completed" when C is undone: drafts a rollback to A, from which the
 * caller learns whether B's image is irreversible. Returns undefined if there is no such B.
 */
async function draftPastAbort(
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

async function completed(context: Context, ref: RolloutRef, generation: number): Promise<{ app: string; to: Image }> {
  const past = (await readHistory(context, ref)).generations.find(each => each.generation === generation)
  if (past?.phase === 'done') return { app: past.layer, to: past.image }
  const owner = `${ref.app === undefined ? '' : `${ref.app} in `}group ${ref.group}`
  throw past === undefined
    ? new FleetError(
        'not-found',
        `${owner} has no generation ${generation} in its history; see: fleetctl rollout history ${flagsFor(ref)}`,
      )
    : new FleetError(
        'refused',
        `cannot go back to generation ${generation} of ${owner}: that rollout has not completed successfully (phase: ${past.phase})`,
      )
}

/**
 * Checks whether a rollout is a repeat, meaning that the layer already had the rollout's image. If so, returns the
 * layer and the last different image that was fully rolled out. Otherwise returns undefined.
 */
async function findRepeat(
  context: Context,
  status: RolloutStatusView,
): Promise<{ layer: string; earlier: Image | undefined } | undefined> {
  const { group, repeat } = status
  if (repeat === null) return undefined
  if (repeat === undefined) return repeatInHistory(await readHistory(context, status))
  const { apps } = await context.client.call('GET /v1/apps', {
    query: { app: repeat.layer, group, undeployed: 'true' },
  })
  return { layer: repeat.layer, earlier: apps[0]?.earlier[0] }
}

/**
 * Returns the options for a plan that undoes a rollout. The plan reuses that rollout's limits but, like an undo order,
 * skips canaries, waves and windows.
 */
function paceOf({ repeat, strategy }: RolloutStatusView, hosts: number): RolloutStartOptions {
  if (repeat == null) return {}
  const { coordination, maxUnavailable, maxPerZone, orderBy, minHealthy, deadline } = repeat
  if (coordination === 'local') return { coordination, minHealthy, deadline }
  return {
    strategy: strategy === 'surge' ? 'surge' : 'rolling',
    // Replace `at-once` with one host at a time, because the new plan may include more hosts than the original.
    maxUnavailable: strategy === 'at-once' ? 1 : Math.max(1, Math.min(maxUnavailable, hosts - 1)),
    ...(maxPerZone === null ? {} : { maxPerZone }),
    ...(orderBy === undefined ? {} : { orderBy }),
    ...{ minHealthy, deadline },
  }
}
