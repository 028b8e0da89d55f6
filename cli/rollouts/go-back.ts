// Implements `rollback` and `rollout undo`. Normally a signed undo order reverses the rollout. A new plan is needed
// instead to go back to any other image, past an irreversible one, or by way of a bundle, and to undo a "repeat". A
// repeat is a rollout of the image that the layer already had, such as a rerun, a later `--select` stage or a restart.

import {
  type AppView,
  FleetError,
  type RolloutDraft,
  type RolloutStatusView,
  toFleetError,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { type Signer, signsAlone } from '../trust/signer.ts'
import { flagsFor, hasEnded, type RolloutRef } from './find.ts'
import { follow, type Report, reportOr } from './follow.ts'
import { giveOrder, saveOrder } from './order.ts'
import { assertReversible } from './plan/compose.ts'
import { hintAtRisks, type PlanScope, type RolloutStartOptions, warnOfDelays } from './start.ts'
import { signAndSubmit } from './submit.ts'
import { draftToSupersede } from './supersede.ts'

export type Image = AppView['earlier'][number]

export type Prepared = RolloutStartOptions & Pick<PlanScope, 'hosts' | 'restores'>

export interface ToImage extends RolloutRef {
  readonly app: string
  readonly to: Image
  /**
   * The current image. Setting it marks the plan as a rollback, in which each host also restores the local settings
   * that it used with image `to`.
   */
  readonly from?: Image
  /** The rollout that this plan undoes. It is aborted if unfinished. */
  readonly replaces?: RolloutStatusView | undefined
  /** Called after the rollback has passed its checks. Returns the plan settings for the given number of hosts. */
  prepare(hosts: number): Promise<Prepared> | Prepared
}

export const imageName = ({ digest, version }: Image): string => version ?? short(digest)

/** Rolls a group back, either by undoing a rollout or by rolling out an earlier image. Returns the exit code. */
export async function goBack(
  context: Context,
  signer: Signer,
  way: (RolloutRef & { readonly generation: number }) | ToImage,
  options: RolloutStartOptions & { readonly report?: Report },
): Promise<number> {
  const { group, app } = way
  const { reason = '', sign, detach, report } = options
  if ('generation' in way) {
    const { generation } = way
    const order = { group, generation, verb: 'undo', reason } as const
    if (sign !== undefined) return (await saveOrder(context, order, sign, signer)) ?? 0
    const status = await giveOrder(context, order, signer)
    if (detach !== true)
      return follow(context, { group, app, generation, untilPaused: true, wanted: 'rolled-back', report })
    if (report === undefined) reportOr(context, report).detach(status)
    return 0
  }
  const { hosts, restores, ...settings } = await way.prepare(await assertAllowed(context, signer, way, options))
  const { replaces } = way
  const isActive = replaces !== undefined && !hasEnded(replaces)
  const request = { ...options, ...settings, group, layer: way.app, image: way.to.digest }
  const drafted = await draftToSupersede(context, signer, request, {
    hosts,
    restores,
    goesBack: true,
    superseded: isActive && sign === undefined ? { generation: replaces.generation, reason } : undefined,
    ...(way.from && { purpose: 'rollback', forceIfDenied: true }),
  })
  if (report === undefined) hintAtRisks(context, signer.authority, drafted)
  else warnOfDelays(context, drafted)
  return signAndSubmit(context, signer, drafted, options)
}

/** Throws `refused` if the rollback is not allowed. Otherwise returns the number of hosts in its plan. */
async function assertAllowed(
  { client }: Context,
  signer: Signer,
  { group, app, to, from = to, replaces }: ToImage,
  { force, sign }: RolloutStartOptions,
): Promise<number> {
  const { policy } = signer.authority
  const query = { layer: app, image: to.digest, select: [] }
  const draft = await client.call('GET /v1/rollouts/:group/draft', { params: { group }, query })
  const oneWay =
    from.digest === to.digest || force === true
      ? undefined
      : (replaces?.irreversible ?? ((await isReversible(client, draft, from)) ? undefined : imageName(from)))
  if (oneWay !== undefined)
    throw new FleetError(
      'refused',
      `${oneWay} is marked irreversible; use --force to go back to ${imageName(to)} anyway`,
    )
  if (force !== true) assertReversible(draft)
  if (replaces !== undefined && sign === undefined && !signsAlone(signer))
    throw new FleetError(
      'refused',
      `going back to ${imageName(to)} needs a new plan, because an order cannot undo generation ${replaces.generation}; policy ${policy.version} requires ${policy.threshold} operators' signatures on a plan, so run "fleetctl rollout undo ${flagsFor(replaces)} --sign FILE", and have others run: fleetctl rollout approve FILE`,
    )
  return draft.roster.length
}

/** Looks up whether an image is reversible, in the rollout history or else in its manifest. If neither knows, it is. */
async function isReversible(client: Context['client'], { lineage }: RolloutDraft, { digest }: Image): Promise<boolean> {
  const known =
    lineage.find(({ image }) => image === digest) ??
    (await client.call('GET /v1/manifests/:digest', { params: { digest } }).catch(error => {
      if (toFleetError(error).code !== 'not-found') throw error
    }))
  return known?.reversible !== false
}
