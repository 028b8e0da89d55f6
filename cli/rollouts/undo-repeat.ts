// A generation is a repeat if it rolls out the image that its layer already had: the same rollout twice, a later
// `--select` stage, or a restart. An undo order would go "back" to that same image, so a new plan takes it back.

import {
  type Digest,
  FleetError,
  grantsOf,
  type RolloutDraft,
  type RolloutHistory,
  type RolloutStatusView,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { giveOrder } from './order.ts'
import { alreadyDown } from './plan/lint.ts'
import { draftPlan, type RolloutStartOptions, signAndSubmit } from './start.ts'

interface Image {
  readonly digest: Digest
  readonly version: string | null
}

export interface Repeat {
  readonly status: RolloutStatusView
  readonly layer: string
  readonly image: Image
  /** The last different image whose rollout completed. */
  readonly earlier: Image | undefined
}

const labelOf = ({ digest, version }: Image): string => version ?? short(digest)

const hasEnded = ({ phase }: RolloutStatusView): boolean =>
  phase === 'done' || phase === 'rolled-back' || phase === 'aborted'

/** An older daemon lacks some routes, and no reachable member may have a manifest. */
function unlessNotFound(error: unknown): undefined {
  if (error instanceof FleetError && error.code === 'not-found') return undefined
  throw error
}

/** The group's newest generation, if it is a repeat that an undo order cannot take back. */
export async function findRepeat({ client }: Context, group: string): Promise<Repeat | undefined> {
  const status = await client.call('GET /v1/rollouts/:group', { params: { group } })
  const { repeat, image } = status
  if (repeat === null || image === null) return undefined
  if (repeat === undefined)
    return repeatInHistory(status, await client.call('GET /v1/rollouts/:group/history', { params: { group } }))
  const { apps } = await client.call('GET /v1/apps', { query: { app: repeat.layer, group, undeployed: 'true' } })
  return { status, layer: repeat.layer, image, earlier: apps[0]?.earlier[0] }
}

/** An older daemon does not report repeats, but its history shows them. */
function repeatInHistory(status: RolloutStatusView, { generations }: RolloutHistory): Repeat | undefined {
  const [newest, ...before] = generations
  if (newest === undefined) return undefined
  const { layer, image } = newest
  const completed = before.filter(past => past.layer === layer && past.phase === 'done').map(past => past.image)
  if (completed[0]?.digest !== image.digest) return undefined
  return { status, layer, image, earlier: completed.find(({ digest }) => digest !== image.digest) }
}

/** Starts a plan for the image before a repeat, and does not follow it. Returns the exit code. */
export async function undoRepeat(
  context: Context,
  repeat: Repeat,
  flags: Pick<RolloutStartOptions, 'reason' | 'force' | 'sign'>,
): Promise<number> {
  const { status, layer, image } = repeat
  const { group, generation } = status
  const key = await loadKey(context)
  const authority = await readAuthority(context)
  // Check first, so that a refused undo leaves an active rollout as it is.
  const { earlier, hosts } = await checkUndoTarget(context, repeat, flags.force === true)
  const { threshold, version } = authority.policy
  if (threshold > 1 && flags.sign === undefined && grantsOf(authority.policy, [key.publicKey]).length === 0)
    throw new FleetError(
      'refused',
      `generation ${generation} repeats ${labelOf(image)}, so going back to ${labelOf(earlier)} takes a new plan, and policy ${version} requires ${threshold} operators' signatures on it; run "fleetctl rollout undo --group ${group} --sign FILE", and have others run: fleetctl rollout approve FILE`,
    )
  const reason = flags.reason ?? `undo of generation ${generation}`
  if (flags.sign === undefined) await abortRepeat(context, repeat, reason)
  const { plan, draft } = await draftPlan(
    context,
    authority,
    { ...paceOf(status, hosts), force: flags.force === true, reason, group, layer, image: earlier.digest },
    { forceIfDenied: true },
  )
  context.hint(
    `Generation ${generation} repeats ${labelOf(image)}, so generation ${plan.generation} goes back to ${plan.version}.`,
  )
  if (draft.down.length > 0) context.hint(`Warning: ${alreadyDown(plan, draft.down)}.`)
  return signAndSubmit(context, { authority, key }, { ...plan, purpose: 'rollback' }, { ...flags, detach: true })
}

/** Ends a repeat that is still active, so that another plan can start. */
export async function abortRepeat(context: Context, { status }: Repeat, reason: string): Promise<void> {
  if (!hasEnded(status))
    await giveOrder(context, { group: status.group, generation: status.generation, verb: 'abort', reason })
}

/** The image to go back to, and how many hosts its plan would name. Throws `refused` if there is no way back. */
async function checkUndoTarget(
  context: Context,
  { status, layer, image, earlier }: Repeat,
  force: boolean,
): Promise<{ earlier: Image; hosts: number }> {
  const { group, generation } = status
  if (earlier === undefined)
    throw new FleetError(
      'refused',
      `cannot undo generation ${generation}: it repeats ${labelOf(image)}, and there is no previous image to roll back to; ${hasEnded(status) ? 'roll out another image' : `end it with: fleetctl rollout abort --group ${group}`}`,
    )
  const draft = await context.client.call('GET /v1/rollouts/:group/draft', {
    params: { group },
    query: { layer, image: earlier.digest, select: [] },
  })
  if (!force) await assertReversible(context, image, earlier, draft.lineage)
  return { earlier, hosts: draft.roster.length }
}

/** Throws `refused` if `from` is irreversible. Asks for its manifest, since the history may have forgotten it. */
export async function assertReversible(
  { client }: Context,
  from: Image,
  to: Image,
  lineage: RolloutDraft['lineage'] = [],
): Promise<void> {
  const known =
    lineage.find(({ image }) => image === from.digest) ??
    (await client.call('GET /v1/manifests/:digest', { params: { digest: from.digest } }).catch(unlessNotFound))
  if (known?.reversible === false)
    throw new FleetError(
      'refused',
      `${labelOf(from)} is marked irreversible; use --force to go back to ${labelOf(to)} anyway`,
    )
}

/** The limits of the repeat, without its canaries, waves and windows, which an undo order ignores too. */
function paceOf({ repeat, strategy }: RolloutStatusView, hosts: number): RolloutStartOptions {
  if (repeat == null) return {}
  const { coordination, maxUnavailable, maxPerZone, minHealthy, deadline } = repeat
  if (coordination === 'local') return { coordination, minHealthy, deadline }
  return {
    strategy: strategy === 'surge' ? 'surge' : 'rolling',
    // `at-once` was meant for the hosts of that plan, and this one may name more.
    maxUnavailable: strategy === 'at-once' ? 1 : Math.max(1, Math.min(maxUnavailable, hosts - 1)),
    ...(maxPerZone === null ? {} : { maxPerZone }),
    ...{ minHealthy, deadline },
  }
}
