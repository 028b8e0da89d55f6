import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import type {
  Blocked,
  Digest,
  LayerStatus,
  Manifest,
  Millis,
  NodeId,
  Plan,
  Standing,
  Statement,
} from '../../../protocol/index.ts'
import { convergenceOf, generationsOf, isOver, type KnownPlans, type LedgerValue } from '../../../rollout/index.ts'
import { type AppPeers, canBeAsked, type LayerReport } from './peers.ts'
import { compileSelector, type Selector, selectorOf } from './selector.ts'

/** How many hosts of one layer are asked directly. The status of the others comes from gossip. */
const MAX_ASKED = 64
const CONCURRENCY = 16

export interface ObservedGroup {
  readonly value: LedgerValue
  /** Without those that left. */
  readonly members: readonly MemberSnapshot[]
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly blockersOf: (node: NodeId, layer: string) => Blocked | undefined
}

/** One host's part in a layer. `report` is set if the host was asked and answered. */
export interface Observed {
  readonly member: MemberSnapshot
  readonly layer: LayerStatus | undefined
  readonly report?: LayerReport
  /** Why it is off the target. */
  readonly standing?: Standing | undefined
}

/** The hosts that have a layer or should have it, by name, and the manifest of the image that they should run. */
export async function observeLayer(
  name: string,
  group: ObservedGroup,
  peers: AppPeers,
  { asks, signal }: { readonly asks: 'all' | 'off-target'; readonly signal: AbortSignal },
): Promise<{ manifest: Manifest | undefined; involved: Observed[] }> {
  const { value, members } = group
  const newest = value.history.at(-1)
  const target = value.targets[name]
  const expected = target ?? (newest?.layer === name && value.phase !== 'done' ? newest.image : undefined)
  const manifest = expected && (await peers.manifest(expected, signal))
  const release = manifest?.release
  const isUndeployed = release?.undeploy !== undefined
  const selects: Selector = release === undefined || isUndeployed ? () => false : await selectorOf(release)

  const gossiped = members
    .map((member): Observed => ({ member, layer: member.layers.find(({ layer }) => layer === name) }))
    .filter(({ member, layer }) => layer !== undefined || selects(member.tags))
  const seemsFine = ({ member, layer }: Observed): boolean =>
    layer?.digest === (target ?? layer?.digest) &&
    (asks === 'off-target' || (layer?.health ?? member.health) === 'passing')
  const chosen = [...gossiped.filter(seen => !seemsFine(seen)), ...(asks === 'all' ? gossiped.filter(seemsFine) : [])]
  const involved = (await ask(gossiped, chosen, name, peers, signal))
    .filter(({ member, layer }) =>
      isUndeployed ? layer !== undefined && layer.digest !== target : layer !== undefined || selects(member.tags),
    )
    .sort((a, b) => a.member.name.localeCompare(b.member.name, 'en', { numeric: true }))
  return { manifest, involved: await withStandings(involved, name, group) }
}

/** Asks the first of `chosen` directly, because gossip lags by a second or more and has no per-layer reason. */
function ask(
  all: readonly Observed[],
  chosen: readonly Observed[],
  layer: string,
  peers: AppPeers,
  signal: AbortSignal,
): Promise<Observed[]> {
  const asked = new Set(chosen.filter(({ member }) => canBeAsked(member)).slice(0, MAX_ASKED))
  const limit = pLimit(CONCURRENCY)
  return Promise.all(
    all.map(async seen => {
      const report = asked.has(seen)
        ? await limit(() => peers.report(seen.member.id, layer, signal)).catch(() => null)
        : null
      return report === null ? seen : { member: seen.member, layer: report.status ?? undefined, report }
    }),
  )
}

async function withStandings(hosts: readonly Observed[], layer: string, group: ObservedGroup): Promise<Observed[]> {
  const { value } = group
  const plansFor = await compilePlans(group)
  const now = Date.now() as Millis
  return hosts.map(seen => {
    const { member, layer: status, report } = seen
    const waits = report !== undefined && status?.state === 'waiting' && isOver(value.phase)
    const blocked = waits ? group.blockersOf(member.id, layer) : undefined
    const plans = plansFor(member.tags)
    return { ...seen, standing: convergenceOf({ now, value, plans, member, layer, status, report, blocked }) }
  })
}

/** Matches the ledger's plans against any member's tags, as that member does. */
async function compilePlans({ value, plan }: ObservedGroup): Promise<(tags: MemberSnapshot['tags']) => KnownPlans> {
  const selectors = new Map<Digest, Selector | undefined>()
  for (const past of generationsOf(value)) {
    const select = plan(past.plan)?.body.select
    if (select !== undefined) selectors.set(past.plan, await compileSelector(select).catch(() => undefined))
  }
  return tags => id => {
    const known = plan(id)
    return known && { plan: known, selects: selectors.get(id)?.(tags) ?? false }
  }
}
