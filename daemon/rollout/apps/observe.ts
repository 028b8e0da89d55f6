import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Blocked,
  type Digest,
  isReachable,
  type LayerStatus,
  layerLimitIn,
  type Manifest,
  type Millis,
  type NodeId,
  type Plan,
  type Standing,
  type Statement,
} from '../../../protocol/index.ts'
import {
  type AppState,
  appState,
  asShown,
  type HostFacts,
  isOver,
  isPlaced,
  type LedgerValue,
  placementAfter,
  selectorsOf,
  standingOf,
} from '../../../rollout/index.ts'
import { mapInTurns, nextTurn, sortInTurns } from '../../base/turns.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'
import { type AppPeers, canBeAsked, type LayerReport } from './peers.ts'
import { selectorOf, type TagMatcher } from './selector.ts'

/** How many hosts of one layer are asked directly. The status of the others comes from gossip. */
const MAX_ASKED = 64
const CONCURRENCY = 16

export interface ObservedGroup {
  readonly value: LedgerValue
  /** The group's members, excluding those that have left. */
  readonly members: readonly MemberSnapshot[]
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly blockersOf: (node: NodeId, layer: string) => Blocked | undefined
}

/** The observed state of a layer on one host. `report` is set if the host was asked and answered. */
interface Seen {
  readonly member: MemberSnapshot
  readonly layer: LayerStatus | undefined
  readonly report?: LayerReport
  /** True if the host was asked for a report and did not answer. */
  readonly isSilent?: boolean
}

/** `standing` says why the host does not run the target image. */
export type Observed = Seen & HostFacts & { readonly standing: Standing | undefined }

/**
 * Returns the hosts that have or should have a layer, sorted by name, and the manifest of the image they should run.
 */
export async function observeLayer(
  name: string,
  group: ObservedGroup,
  peers: AppPeers,
  { asks, signal }: { readonly asks: 'all' | 'off-target'; readonly signal: AbortSignal },
): Promise<{ app: AppState; manifest: Manifest | undefined; involved: Observed[] }> {
  const { members } = group
  const app = asShown(group.value, appState(group.value, name, group.plan))
  const plan = app.plan === null ? undefined : group.plan(app.plan)?.body
  const target = app.target?.image
  const expected = target ?? (app.plan === null ? undefined : app.history.at(-1)?.image)
  // Use the plan's placement during an app's first rollout, because the ledger has no placement for the app yet.
  const placed = target === undefined && plan !== undefined ? placementAfter(app, plan) : app
  await compileSelectors([...selectorsOf(app), placed.placement?.tags ?? []])
  const manifest = expected && (await peers.manifest(expected, signal))
  const release = manifest?.release
  const isUndeployed = release?.undeploy !== undefined
  const selects: TagMatcher = release === undefined || isUndeployed ? () => false : await selectorOf(release)
  const belongs = (member: MemberSnapshot): boolean => isPlaced(placed, member.id, labelsOf(member))
  const isWanted = (member: MemberSnapshot): boolean => selects(member.tags) && belongs(member)

  const observe = (member: MemberSnapshot): Seen | undefined => {
    // Skip a down host that is outside the placement: its last report may list a replica that has since moved.
    if (!isReachable(member) && !belongs(member)) return undefined
    const layer = member.layers.find(each => each.layer === name)
    return layer !== undefined || isWanted(member) ? { member, layer } : undefined
  }
  const gossiped = (await mapInTurns(members, observe)).filter(seen => seen !== undefined)
  const seemsFine = ({ member, layer }: Seen): boolean =>
    layer !== undefined &&
    layer.digest === (target ?? layer.digest) &&
    (asks === 'off-target' || (layer.health ?? member.health) === 'passing')
  const chosen = [...gossiped.filter(seen => !seemsFine(seen)), ...(asks === 'all' ? gossiped.filter(seemsFine) : [])]
  const { compare } = new Intl.Collator('en', { numeric: true })
  const involved = (await ask(gossiped, chosen, name, peers, signal)).filter(({ member, layer }) =>
    isUndeployed ? layer !== undefined && layer.digest !== target : layer !== undefined || isWanted(member),
  )
  const byName = await sortInTurns(involved, (a, b) => compare(a.member.name, b.member.name))
  return { app, manifest, involved: await withStanding(byName, app, group) }
}

/**
 * Asks up to `MAX_ASKED` of the `chosen` hosts for their reports directly, because gossip lags by a second or more and
 * omits the reason for each layer's health.
 */
async function ask(
  all: readonly Seen[],
  chosen: readonly Seen[],
  layer: string,
  peers: AppPeers,
  signal: AbortSignal,
): Promise<Seen[]> {
  const asked = chosen.filter(({ member }) => canBeAsked(member)).slice(0, MAX_ASKED)
  const limit = pLimit(CONCURRENCY)
  const askOne = async (seen: Seen): Promise<Seen> => {
    const report = await limit(() => nextTurn().then(() => peers.report(seen.member.id, layer, signal))).catch(
      () => undefined,
    )
    if (report === undefined) return { ...seen, isSilent: true }
    return report === null ? seen : { member: seen.member, layer: report.status ?? undefined, report }
  }
  const answers = new Map(await Promise.all(asked.map(async seen => [seen, await askOne(seen)] as const)))
  return all.map(seen => answers.get(seen) ?? seen)
}

function withStanding(hosts: readonly Seen[], app: AppState, group: ObservedGroup): Promise<Observed[]> {
  const now = Date.now() as Millis
  const bearers = new Map<string, number>()
  for (const { name } of group.members) bearers.set(name, (bearers.get(name) ?? 0) + 1)
  const layerLimit = layerLimitIn(group.members).count
  return mapInTurns(hosts, seen => {
    const { member, layer, report } = seen
    const waits = report !== undefined && layer?.state === 'waiting' && isOver(app.phase)
    const blocked = waits ? group.blockersOf(member.id, app.layer) : undefined
    const hasNamesake = bearers.get(member.name)! > 1
    const facts = { ...seen, now, app, plans: group.plan, labels: labelsOf(member), hasNamesake, blocked, layerLimit }
    return { ...facts, standing: standingOf(facts) }
  })
}
