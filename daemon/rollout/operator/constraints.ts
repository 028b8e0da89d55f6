// Finds the image constraints that a new plan's lineage does not show, in the plans of the layer's history.

import { type Digest, INSTALLED_SYSTEM, type RolloutDraft } from '../../../protocol/index.ts'
import type { AppState, PlanLookup } from '../../../rollout/index.ts'

/** A barrier is reported once this many generations follow it, which leaves a few rollouts before it expires. */
const WARN_AFTER_GENERATIONS = 12

export function constraintsOf(
  app: AppState,
  plans: PlanLookup,
  image: Digest | undefined,
  hosts: readonly Host[],
): Pick<RolloutDraft, 'goesBackPast' | 'expiringBarriers'> {
  const goesBackPast = abortedSince(app, plans, image)
  const expiringBarriers = expiringBarriersOf(app, plans, hosts)
  return {
    ...(goesBackPast !== undefined && { goesBackPast }),
    ...(expiringBarriers.length > 0 && { expiringBarriers }),
  }
}

const completedAt = ({ history, phase }: AppState, image: Digest | undefined): number =>
  history.findLastIndex(past => past.image === image && (past.end?.phase ?? phase) === 'done')

/**
 * Returns the version of an irreversible image whose rollout was aborted after that of `image` completed. It counts
 * even with no updated host on record, because a host may have been updating, or offline with a local plan.
 */
function abortedSince(app: AppState, plans: PlanLookup, image: Digest | undefined): string | undefined {
  const at = completedAt(app, image)
  if (at < 0 || image === app.target?.image) return undefined
  return app.history
    .slice(at + 1)
    .filter(past => past.image !== image && (past.end?.phase ?? app.phase) === 'aborted')
    .findLast(past => plans(past.plan)?.body.reversible === false)?.version
}

export interface Host {
  readonly name: string
  readonly digest: Digest | null
  /** The host is reachable and in the roster, so it passes the barriers that the plan lists. */
  readonly updatesNow: boolean
}

/** Lists the barriers that have left the history or soon will, with the hosts that are not known to be past them. */
function expiringBarriersOf(
  app: AppState,
  plans: PlanLookup,
  hosts: readonly Host[],
): NonNullable<RolloutDraft['expiringBarriers']> {
  const listed = app.history.flatMap(({ plan }) => plans(plan)?.body.lineage ?? [])
  const order = new Map([...listed, ...app.history].map(({ image }, at) => [image, at]))
  const barriers = new Map(listed.filter(({ barrier }) => barrier).map(({ image, version }) => [image, version]))
  return [...barriers].flatMap(([image, version]) => {
    const at = completedAt(app, image)
    const expired = at < 0
    if (!expired && app.history.length - 1 - at < WARN_AFTER_GENERATIONS) return []
    const isBehind = ({ digest }: Host): boolean =>
      digest !== null && digest !== INSTALLED_SYSTEM && (order.get(digest) ?? -1) < order.get(image)!
    const behind = hosts.filter(host => isBehind(host) && (expired || !host.updatesNow))
    return behind.length === 0 ? [] : [{ version, expired, hosts: behind.map(({ name }) => name) }]
  })
}
