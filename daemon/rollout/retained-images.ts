// Decides which images this node must keep, or fetch, so that its apps can roll back, fail over and catch up. Every node
// decides for itself from the plans and the member list, so two nodes that disagree keep a copy too many.

import type { MemberSnapshot } from '../../membership/index.ts'
import {
  barriersAhead,
  barriersOf,
  capabilitiesOf,
  type Digest,
  INSTALLED_SYSTEM,
  isReachable,
  isStop,
  isUndeployment,
  type NodeId,
  type Plan,
} from '../../protocol/index.ts'
import {
  appState,
  appsOf,
  type HostLabels,
  isWrittenOff,
  type LedgerValue,
  matchesPlacement,
  type PlanLookup,
  pickReplicaHolders,
} from '../../rollout/index.ts'

/** The fleet as one node sees it. */
export interface RetentionView {
  readonly self: NodeId
  /** All members. This node's entry may be missing or out of date. */
  readonly members: readonly MemberSnapshot[]
  readonly plans: PlanLookup
  /** Whether this node has all chunks of an image. */
  isWhole(image: Digest): boolean
}

/** What a node knows about one layer of one group. */
export interface KnownLayer {
  /** The layer's newest plan that this node has seen. */
  readonly plan: Plan
  /** The ledger that the layer follows. Undefined after a restart until the node has read it, as on an offline device. */
  readonly ledger: LedgerValue | undefined
  /** Whether this node runs the layer. */
  readonly isOwn: boolean
}

/**
 * Returns a layer's target and the image that a rollback would restore. Until the outcome of the newest plan is known,
 * returns those for either outcome.
 */
export function releasesOf({ plan: newest, ledger }: Omit<KnownLayer, 'isOwn'>, plans: PlanLookup): Digest[] {
  const app =
    ledger !== undefined && ledger.generation >= newest.generation ? appState(ledger, newest.layer) : undefined
  const last = app?.history.at(-1)
  const plan = app === undefined ? newest : last && plans(last.plan)?.body
  if (plan === undefined) return app?.target == null ? [] : [app.target.image]
  const phase = last?.end?.phase ?? app?.phase
  const earlier = plan.lineage.filter(({ version }) => !isUndeployment(version) && !isStop(version))
  // A stopped app needs both the release that `start` runs and the one before that.
  const isStopped = (target: Digest | null): boolean =>
    [plan, ...plan.lineage].some(({ image, version }) => image === target && isStop(version))
  const withEarlier = (target: Digest | null) => [
    target,
    ...earlier.flatMap(({ image }) => (image === target ? [] : image)).slice(isStopped(target) ? -2 : -1),
  ]
  const isUndeployed = isUndeployment(plan.version) && (phase === undefined || phase === 'done')
  if (isUndeployed || app?.stopped === true) return []
  const images =
    phase === 'done'
      ? withEarlier(plan.image)
      : [...withEarlier(plan.previous), ...(phase === 'rolled-back' ? [] : [plan.image])]
  return [...new Set(images)].filter((image): image is Digest => image != null && image !== INSTALLED_SYSTEM)
}

/** Returns the barriers that a member has yet to pass, and the newest one, for a host that is no longer listed. */
function barriersNeeded(plan: Plan, members: readonly MemberSnapshot[]): Digest[] {
  const newest = barriersOf(plan).at(-1)
  if (newest === undefined) return []
  const running = new Set(members.flatMap(({ layers }) => layers.find(each => each.layer === plan.layer)?.digest ?? []))
  const ahead = [...running].flatMap(image => (image === INSTALLED_SYSTEM ? [] : barriersAhead(plan, image)))
  return [...new Set([newest, ...ahead].map(({ image }) => image))]
}

/** The members of a group that are online, stay so, and follow the rules in this file. */
const reliableIn = (members: readonly MemberSnapshot[]): MemberSnapshot[] =>
  members.filter(
    member => isReachable(member) && member.class !== 'intermittent' && capabilitiesOf(member).retainsTargets,
  )

const membersOf = ({ members }: RetentionView, group: string): MemberSnapshot[] =>
  members.filter(member => member.group === group && member.status !== 'left')

/**
 * Picks the two members that keep an image, from those that have it. Prefers hosts that run the layer, and two zones.
 * Returns fewer if fewer have it.
 */
function keepersOf(view: RetentionView, among: readonly MemberSnapshot[], layer: string, image: Digest) {
  const runs = ({ layers }: MemberSnapshot): number => Number(layers.some(each => each.layer === layer))
  const [first, ...others] = among
    .filter(({ id, whole }) => (id === view.self ? view.isWhole(image) : whole.includes(image)))
    .sort((a, b) => runs(b) - runs(a) || (a.id < b.id ? -1 : 1))
  const second = others.find(({ zone }) => zone !== first?.zone) ?? others[0]
  return [first, second].filter(member => member !== undefined)
}

/**
 * Lists the images that this node must keep for a layer. A host keeps its own layers' releases (`own`). Any node keeps
 * a release or a barrier that it has, unless two reliable members of the group do (`spare`).
 */
export function imagesToKeep(view: RetentionView, known: KnownLayer): { own: Digest[]; spare: Digest[] } {
  const { plan, isOwn } = known
  const releases = releasesOf(known, view.plans)
  const own = isOwn ? releases : []
  const spares = [...(isOwn ? [] : releases), ...barriersOf(plan).map(({ image }) => image)].filter(view.isWhole)
  if (releases.length === 0 || spares.length === 0) return { own, spare: [] }
  const members = membersOf(view, plan.group)
  const reliable = reliableIn(members)
  const isMine = (image: Digest): boolean => {
    const keepers = keepersOf(view, reliable, plan.layer, image)
    return keepers.length < 2 || keepers.some(({ id }) => id === view.self)
  }
  // Devices have little space, and nobody can count on them for a barrier.
  const isDevice = members.some(member => member.id === view.self && member.class === 'intermittent')
  const needed = members.length === 0 ? [] : [...releases, ...(isDevice ? [] : barriersNeeded(plan, members))]
  return { own, spare: spares.filter(image => needed.includes(image) && isMine(image)) }
}

/**
 * Lists the releases that this node must fetch, because an app that can fail over would not survive the loss of the
 * one host or zone that has them. Hosts that could take the replica come first, and among them those in another zone.
 */
export function imagesForFailover(
  view: RetentionView,
  ledger: LedgerValue,
  labelsOf: (member: MemberSnapshot) => HostLabels,
): Digest[] {
  const apps = appsOf(ledger).filter(({ assignment, placement }) => assignment !== null && placement?.failover != null)
  const reliable = apps.length === 0 ? [] : reliableIn(membersOf(view, ledger.group))
  return apps.flatMap(({ layer, placement, history, target }) => {
    const [last] = history.slice(-1)
    const plan = last && view.plans(last.plan)?.body
    if (target === null) return []
    const canRun = (member: MemberSnapshot): boolean =>
      capabilitiesOf(member).acceptsReleases && matchesPlacement(placement!, labelsOf(member))
    const isChosen = (image: Digest): boolean => {
      const keepers = keepersOf(view, reliable, layer, image)
      if (keepers.length === 0 || keepers[0]!.zone !== (keepers[1] ?? keepers[0]!).zone) return false
      // This node ignores that it is full, so that it tries again later.
      const free = reliable.filter(
        member =>
          !keepers.includes(member) && !isWrittenOff(ledger, member.id) && (!member.full || member.id === view.self),
      )
      const able = free.filter(canRun)
      const elsewhere = able.filter(({ zone }) => zone !== keepers[0]!.zone)
      const tiers = keepers.length === 1 ? [elsewhere, able, free] : [elsewhere]
      return pickReplicaHolders(layer, tiers.find(tier => tier.length > 0) ?? [], 1)[0] === view.self
    }
    // The image of a running rollout is not copied yet, since it may fail.
    const releases = plan === undefined ? [] : releasesOf({ plan, ledger }, view.plans)
    return [...new Set([target.image, ...releases.filter(image => image !== plan?.image)])].filter(
      image => !view.isWhole(image) && isChosen(image),
    )
  })
}
