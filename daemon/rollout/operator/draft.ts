import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  AGENT_LAYER,
  type Coordination,
  capabilitiesOf,
  type Digest,
  diagnoseHost,
  INSTALLED_SYSTEM,
  isReachable,
  type LayerStatus,
  type NodeId,
  type Plan,
  type RolloutDraft,
} from '../../../protocol/index.ts'
import { compileFilter, filterInTurns, tagConditions } from '../../../protocol/patterns/index.ts'
import {
  afterAbort,
  appState,
  capabilitiesOfLedger,
  failingLayers,
  isDenied,
  isStopped,
  isWrittenOff,
  type LedgerValue,
  type PlanLookup,
  rolloutBefore,
  settled,
} from '../../../rollout/index.ts'
import { mapInTurns } from '../../base/turns.ts'
import { type EffectiveLedger, mayConvert } from '../../ledger/index.ts'
import { expiringBarriersOf } from '../legacy/expiring-barriers.ts'
import type { PlacementDraft, ReleaseNeeds } from '../placement/draft.ts'
import { constraintsOf, type PastImages } from './constraints.ts'

export type Member = MemberSnapshot

/** The part of the API's draft that the ledger and the member list determine. */
export interface Draft extends Omit<RolloutDraft, 'image' | 'hasPreDeploy' | 'lacking' | 'select' | 'roster'> {
  /** `layers` has the image that each of the host's layers runs. */
  readonly roster: readonly (RolloutDraft['roster'][number] & { layers: Readonly<Record<string, Digest | null>> })[]
}

export interface DraftScope {
  readonly layer: string
  /** Tags that a member must have, as regular expressions. */
  readonly select: Readonly<Record<string, string>>
  readonly coordination: Coordination
  /** The plan's image. If this image was ever denied, the draft lists it in `denied`. */
  readonly image?: Digest
  /** The requested placement. Defaults to the app's current placement. */
  readonly placement?: Plan['placement']
  /** The hosts that the placement of a whole stack chose for the replicas. */
  readonly assignment?: readonly NodeId[] | undefined
  readonly allowDataLoss?: 'true' | undefined
  /** Which data follows the app to new hosts. By default, that of an app without a failover time. */
  readonly moveData?: 'none' | 'pinned' | 'all' | undefined
  /** Set when deploying a release, in which case the layer is created on selected hosts that lack it. */
  readonly release?: ReleaseNeeds | undefined
  /** Whether the image is one that `fleetctl stop` has made. */
  readonly isStop?: boolean
  /** The generation of the layer's rollout that is to be aborted when the plan starts. */
  readonly supersedes?: number | undefined
}

/**
 * Returns the value that a superseding plan will start from. An abort changes more than the phase: the next plan must
 * not fall back past an irreversible image, and a local rollout no longer counts as completed.
 */
export function asIfAborted(value: LedgerValue, { layer, supersedes }: DraftScope, plans: PlanLookup): LedgerValue {
  const { generation, wave, progressAt: now } = appState(value, layer, plans)
  if (generation !== supersedes) return value
  return afterAbort(value, { type: 'abort', reason: '', now, meant: { generation, wave } }, plans)
}

const EMPTY_LAYER: Pick<LayerStatus, 'digest' | 'version' | 'surges' | 'restorable'> = { digest: null, version: null }

/** Computes the roster and generation that a plan for this layer would have if it were signed now. */
export async function draftOf(
  { value: ledger, plans }: EffectiveLedger,
  { layer, coordination, image, release, isStop }: DraftScope,
  members: readonly Member[],
  selected: ReadonlySet<NodeId>,
  placed: PlacementDraft,
  images: PastImages,
): Promise<Draft> {
  const app = settled(appState(ledger, layer, plans))
  const perApp = capabilitiesOfLedger(ledger).perAppRollouts || mayConvert(ledger, layer, members)
  const active = rolloutBefore(ledger, layer, perApp, plans)
  const hasLayer = (member: Member): boolean =>
    member.group === group && member.layers.some(each => each.layer === layer)
  const isSystem = (member: Member): boolean =>
    member.group === group && member.layers.some(each => each.layer === layer && each.wholeHost)
  const { group } = app
  const drains = new Set(app.permits.filter(({ kind }) => kind === 'drain').map(({ node }) => node))
  const isDrained = (id: NodeId): boolean => drains.has(id)
  const byId = new Map(members.map(member => [member.id, member]))
  // The plan lists offline intermittent hosts in two cases:
  // - with `coordination: local`, where each host updates by itself when it receives the plan;
  // - for a release whose hosts are all offline, so that the first host to return tries it.
  const isPresent = (member: Member): boolean =>
    isReachable(member) && selected.has(member.id) && placed.hosts.has(member.id) && !isWrittenOff(app, member.id)
  const takesAway = coordination === 'local' || (release !== undefined && !members.some(isPresent))
  // Hosts that are down hold up no stop or start. If all are down, the first that returns or takes over does it.
  const ignoresDown = isStop === true || isStopped(app)
  const takesFailed = takesAway && coordination !== 'local' && ignoresDown
  const isEligible = (member: Member): boolean =>
    isReachable(member) || takesFailed || (takesAway && (member.status === 'away' || member.status === 'overdue'))
  const roster: Draft['roster'][number][] = []
  const excluded: Draft['excluded'][number][] = []
  let unselected = 0
  // Whether a rollback can restore the hosts' originally installed system. This needs the per-app ledger, because the
  // ledger format of fleetd 0.1 and 0.2 cannot roll back a layer's first image.
  let isRestorable = perApp
  await mapInTurns(members, member => {
    if (member.group !== group || member.status === 'left' || !placed.hosts.has(member.id)) return
    const hasAgent = layer === AGENT_LAYER && capabilitiesOf(member).agentArchitecture !== undefined
    const canCreate = release === undefined ? hasAgent : capabilitiesOf(member).understandsReleases
    const running = member.layers.find(status => status.layer === layer) ?? (canCreate ? EMPTY_LAYER : undefined)
    if (!selected.has(member.id)) {
      if (running !== undefined && !isWrittenOff(app, member.id)) unselected += 1
      return
    }
    // A drained host is included even if it is switched off. It catches up when it returns.
    const drained = isDrained(member.id)
    const reason =
      running === undefined
        ? `the host has no layer ${layer}`
        : perApp && !capabilitiesOf(member).readsPerAppLedger
          ? "the host's fleetd is too old for the group's ledger; upgrade fleetd"
          : isWrittenOff(app, member.id)
            ? `it was written off${isReachable(member) ? `; ${diagnoseHost({ ...member, isWrittenOff: true }, members).remedy}` : ''}`
            : drained || isEligible(member)
              ? surgeExclusion(member, byId)
              : `it is ${member.status}`
    const isBack = isWrittenOff(app, member.id) && isReachable(member)
    if (reason !== undefined)
      excluded.push({ node: member.id, name: member.name, reason, ...(isBack ? { writtenOff: true } : {}) })
    else {
      isRestorable &&= running!.restorable === true && running!.digest === null
      roster.push({
        node: member.id,
        name: member.name,
        zone: member.zone,
        digest: running!.digest,
        version: running!.version,
        taint: member.taint,
        failing: failingLayers(member).includes(layer),
        drained,
        surges: running!.surges === true,
        layers: Object.fromEntries(member.layers.map(status => [status.layer, status.digest])),
      })
    }
  })
  const stopping = members
    .filter(member => member.status !== 'left' && hasLayer(member) && !placed.hosts.has(member.id))
    .map(({ id, name }) => ({ node: id, name }))
  const replacesAny = roster.some(({ digest }) => digest !== null)
  const usesBudget = (member: Member): boolean =>
    !perApp || (replacesAny && !ignoresDown && hasLayer(member) && placed.hosts.has(member.id))
  const expiringBarriers = expiringBarriersOf(app, plans, members, roster)
  return {
    group,
    layer,
    generation: ledger.generation + 1,
    previous: app.target?.image ?? (isRestorable && roster.length > 0 ? INSTALLED_SYSTEM : null),
    phase: (active ?? app).phase,
    ...(active === undefined
      ? {}
      : { waitsFor: { app: active.layer, generation: active.generation, cause: active.reason.code } }),
    ...placed.change,
    ...(stopping.length === 0 ? {} : { stopping }),
    denied: image !== undefined && isDenied(app, image) ? [...new Set([image, ...app.denied])] : app.denied,
    ...(await constraintsOf(app, plans, image, members, images)),
    ...(expiringBarriers.length > 0 && { expiringBarriers }),
    roster,
    excluded,
    unselected,
    ...(members.some(isSystem) && { wholeHost: true }),
    down: members
      .filter(({ id, group: of, status }) => of === group && (status === 'failed' || isDrained(id)))
      .filter(member => !isWrittenOff(app, member.id) && usesBudget(member))
      .map(({ id, name }) => ({ node: id, name })),
  }
}

/**
 * While a newly launched host replaces an old one, a plan includes only one of the two: the old host until it drains or
 * becomes unreachable, and then the new host. Returns the reason if `member` is the one left out.
 */
function surgeExclusion(member: Member, byId: ReadonlyMap<NodeId, Member>): string | undefined {
  const isLeaving = ({ layers }: Member): boolean => layers.some(({ surges, state }) => surges && state === 'draining')
  if (isLeaving(member)) return 'the host is being replaced by a newly launched host'
  const replaced = member.replaces == null ? undefined : byId.get(member.replaces.node)
  return replaced !== undefined && isReachable(replaced) && !isLeaving(replaced)
    ? `the host was launched to replace ${replaced.name}, which is still in service`
    : undefined
}

/**
 * Returns the members that match both the draft's selector and the release's selector. Throws `bad-input` for an
 * unusable pattern.
 */
export async function selectedAmong(
  members: readonly Member[],
  { select, release }: Pick<DraftScope, 'select' | 'release'>,
  signal: AbortSignal,
): Promise<ReadonlySet<NodeId>> {
  const filter = await compileFilter(tagConditions<Member>(select))
  const selected = await filterInTurns(
    await filter(members, signal),
    ({ tags }) => release?.selects(tags) ?? true,
    signal,
  )
  return new Set(selected.map(({ id }) => id))
}
