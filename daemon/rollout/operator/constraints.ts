// Searches a layer's earlier plans for images that cannot be rolled back or must not be skipped (barriers), but that
// are missing from a new plan's list of earlier images (`lineage`).

import { type Digest, INSTALLED_SYSTEM, type RolloutDraft } from '../../../protocol/index.ts'
import type { AppState, PlanLookup } from '../../../rollout/index.ts'

/**
 * Warn about a barrier (an image that hosts must not skip) once it is this many generations old. That leaves a few
 * rollouts before it drops out of the ledger's history.
 */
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
 * Returns the version of an irreversible image whose rollout was aborted after the rollout of `image` completed. The
 * aborted rollout counts even if the ledger records no updated host, because a host may have been in the middle of its
 * update, or may have run a local plan while offline.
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
  /**
   * Whether the host is reachable and listed in the plan. If so, this rollout also installs on it any barrier images
   * (earlier versions that may not be skipped).
   */
  readonly updatesNow: boolean
}

/**
 * Lists the barriers (images that an upgrade must not skip) that have dropped out of the ledger's history or soon will,
 * each with the hosts that may still need to install it.
 */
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
