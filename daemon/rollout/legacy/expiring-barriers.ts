// fleetd 0.1 to 0.3 ignore a plan's `milestones`, and so skip a barrier once it has left the ledger's history.

import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOfMembers,
  type Digest,
  INSTALLED_SYSTEM,
  isReachable,
  type NodeId,
  type RolloutDraft,
} from '../../../protocol/index.ts'
import type { AppState, PlanLookup } from '../../../rollout/index.ts'

/**
 * Warn about a barrier once it is this many generations old. That leaves a few rollouts before it drops out of the
 * ledger's history.
 */
const WARN_AFTER_GENERATIONS = 12

const completedAt = ({ history, phase }: AppState, image: Digest | undefined): number =>
  history.findLastIndex(past => past.image === image && (past.end?.phase ?? phase) === 'done')

interface Host {
  readonly name: string
  readonly digest: Digest | null
  /**
   * Whether the host is reachable and listed in the plan. If so, this rollout also installs on it any barrier images
   * (earlier versions that may not be skipped).
   */
  readonly updatesNow: boolean
}

const oldHostsOf = (
  { group, layer }: AppState,
  members: readonly MemberSnapshot[],
  updated: ReadonlySet<NodeId>,
): Host[] =>
  capabilitiesOfMembers(members)
    .lacking('followsMilestones')
    .filter(member => member.group === group)
    .map(member => ({
      name: member.name,
      digest: member.layers.find(each => each.layer === layer)?.digest ?? null,
      updatesNow: isReachable(member) && updated.has(member.id),
    }))

/**
 * Lists the barriers that have dropped out of the ledger's history or soon will, each with the hosts that may still
 * need to install it.
 */
export function expiringBarriersOf(
  app: AppState,
  plans: PlanLookup,
  members: readonly MemberSnapshot[],
  roster: readonly { readonly node: NodeId; readonly drained: boolean }[],
): NonNullable<RolloutDraft['expiringBarriers']> {
  const hosts = oldHostsOf(app, members, new Set(roster.filter(({ drained }) => !drained).map(({ node }) => node)))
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
