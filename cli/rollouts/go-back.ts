// The operation behind `rollback` and `rollout undo`. An order reverses a rollout; any other way back is a new plan.
// That includes the way back from a repeat, which rolls out the image that its layer already had: the same rollout
// twice, a later `--select` stage, or a restart.

import { type AppView, FleetError, type RolloutStatusView, toFleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { type Signer, signsAlone } from '../trust/signer.ts'
import { flagsFor, hasEnded, type RolloutRef } from './find.ts'
import { follow, type Report, reportOr } from './follow.ts'
import { giveOrder, saveOrder } from './order.ts'
import { draftPlan, hintAtRisks, type PlanScope, type RolloutStartOptions, warnOfDelays } from './start.ts'
import { signAndSubmit } from './submit.ts'

export type Image = AppView['earlier'][number]

export type Prepared = RolloutStartOptions & Pick<PlanScope, 'hosts'>

interface ToImage extends RolloutRef {
  readonly app: string
  readonly to: Image
  /** The image that runs now. With it the plan is a rollback, which restores the hosts' own settings of that time. */
  readonly from?: Image
  /** The repeat that is taken back. It is aborted if it has not ended. */
  readonly repeat?: RolloutStatusView | undefined
  /** Called once the way back is known to be allowed. Returns the settings for a plan of this many hosts. */
  prepare(hosts: number): Promise<Prepared> | Prepared
}

export const imageName = ({ digest, version }: Image): string => version ?? short(digest)

/** Reverses a generation, or rolls out an earlier image. Returns the exit code. */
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
  // Check first, so that a refusal leaves an active rollout as it is.
  const { hosts, ...settings } = await way.prepare(await assertAllowed(context, signer, way, options))
  if (way.repeat !== undefined && !hasEnded(way.repeat) && sign === undefined)
    await giveOrder(context, { group, generation: way.repeat.generation, verb: 'abort', reason }, signer)
  const request = { ...options, ...settings, group, layer: way.app, image: way.to.digest }
  const drafted = await draftPlan(context, signer.authority, request, {
    hosts,
    goesBack: true,
    ...(way.from && { purpose: 'rollback', forceIfDenied: true }),
  })
  if (report === undefined) hintAtRisks(context, signer.authority, drafted)
  else warnOfDelays(context, drafted)
  return signAndSubmit(context, signer, drafted, options)
}

/** Returns how many hosts the plan would name. Throws `refused`. */
async function assertAllowed(
  { client }: Context,
  signer: Signer,
  { group, app, to, from = to, repeat }: ToImage,
  { force, sign }: RolloutStartOptions,
): Promise<number> {
  const { policy } = signer.authority
  const query = { layer: app, image: to.digest, select: [] }
  const { lineage, roster } = await client.call('GET /v1/rollouts/:group/draft', { params: { group }, query })
  if (from.digest !== to.digest && force !== true) {
    // The history may have forgotten the image, and no reachable member may have its manifest.
    const known =
      lineage.find(({ image }) => image === from.digest) ??
      (await client.call('GET /v1/manifests/:digest', { params: { digest: from.digest } }).catch(error => {
        if (toFleetError(error).code !== 'not-found') throw error
      }))
    if (known?.reversible === false)
      throw new FleetError(
        'refused',
        `${imageName(from)} is marked irreversible; use --force to go back to ${imageName(to)} anyway`,
      )
  }
  if (repeat !== undefined && sign === undefined && !signsAlone(signer))
    throw new FleetError(
      'refused',
      `generation ${repeat.generation} repeats ${imageName(from)}, so going back to ${imageName(to)} takes a new plan, and policy ${policy.version} requires ${policy.threshold} operators' signatures on it; run "fleetctl rollout undo ${flagsFor(repeat)} --sign FILE", and have others run: fleetctl rollout approve FILE`,
    )
  return roster.length
}
