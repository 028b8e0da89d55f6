import type { Coordination, Digest, LayerStatus, NodeId } from '../../protocol/index.ts'
import { type LedgerValue, settled } from '../../rollout/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'

type Member = ReturnType<MemberLookup['all']>[number]

export interface Draft {
  readonly group: string
  readonly layer: string
  readonly generation: number
  readonly previous: Digest | null
  readonly phase: LedgerValue['phase']
  readonly denied: readonly Digest[]
  /** What the layer has run in this group, oldest first. */
  readonly past: readonly { image: Digest; version: string }[]
  readonly roster: readonly {
    node: NodeId
    name: string
    zone: string
    digest: Digest | null
    version: string | null
    taint: readonly string[]
    drained: boolean
    /** Another host is made beside it before it goes. */
    surges: boolean
    /** What its layers run. */
    layers: Readonly<Record<string, Digest | null>>
  }[]
  /** Members of the group that the plan leaves out, and why. */
  readonly excluded: readonly { node: NodeId; name: string; reason: string }[]
  /** How many have the layer and not the tags that were asked for. */
  readonly unselected: number
  /** Members of the group that are down, and so count against the budget of whatever plan. */
  readonly down: readonly { node: NodeId; name: string }[]
}

/** Who is away can be named in a plan that it carries out by itself when it has it. */
const REACHED: Readonly<Record<Coordination, readonly string[]>> = {
  group: ['alive', 'suspect'],
  local: ['alive', 'suspect', 'away', 'overdue'],
}

export interface Scope {
  readonly layer: string
  /** Tags that a member must have, as regular expressions. */
  readonly select: Readonly<Record<string, string>>
  readonly coordination: Coordination
  /** Set for a release, for which a selected host creates the layer if it lacks it. */
  readonly release?: { selects(tags: Member['tags']): boolean } | undefined
}

const EMPTY_LAYER: Pick<LayerStatus, 'digest' | 'version' | 'surges'> = { digest: null, version: null }

/** What a plan for this layer would be, if it were signed now. */
export function draftOf(
  ledger: LedgerValue,
  { layer, select, coordination, release }: Scope,
  members: ReturnType<MemberLookup['all']>,
): Draft {
  const value = settled(ledger)
  const { group } = value
  const patterns = Object.entries(select).map(([key, pattern]) => [key, new RegExp(`^(?:${pattern})$`)] as const)
  const isSelected = (tags: Member['tags']): boolean =>
    patterns.every(([key, pattern]) => pattern.test(tags[key] ?? '')) && (release?.selects(tags) ?? true)
  const isDrained = (id: NodeId): boolean => value.permits.some(({ node, kind }) => node === id && kind === 'drain')
  const roster: Draft['roster'][number][] = []
  const excluded: Draft['excluded'][number][] = []
  let unselected = 0
  for (const member of members) {
    if (member.group !== group || member.status === 'left') continue
    const canCreate = release !== undefined && member.features.includes('releases')
    const running = member.layers.find(status => status.layer === layer) ?? (canCreate ? EMPTY_LAYER : undefined)
    if (!isSelected(member.tags)) {
      if (running !== undefined && !value.fenced.includes(member.id)) unselected += 1
      continue
    }
    // It may be switched off, and follows all the same when it is back.
    const drained = isDrained(member.id)
    const reason =
      running === undefined
        ? `it has no layer ${layer}`
        : value.fenced.includes(member.id)
          ? 'it was written off; it has to join again as a new node'
          : drained || REACHED[coordination].includes(member.status)
            ? kinship(member, members)
            : `it is ${member.status}`
    if (reason !== undefined) excluded.push({ node: member.id, name: member.name, reason })
    else
      roster.push({
        node: member.id,
        name: member.name,
        zone: member.zone,
        digest: running!.digest,
        version: running!.version,
        taint: member.taint,
        drained,
        surges: running!.surges === true,
        layers: Object.fromEntries(member.layers.map(status => [status.layer, status.digest])),
      })
  }
  return {
    group,
    layer,
    generation: value.generation + 1,
    previous: value.targets[layer] ?? null,
    phase: value.phase,
    denied: value.denied,
    past: pastOf(value, layer),
    roster,
    excluded,
    unselected,
    down: members
      .filter(({ id, group: of, status }) => of === group && (status === 'failed' || isDrained(id)))
      .filter(({ id }) => !value.fenced.includes(id))
      .map(({ id, name }) => ({ node: id, name })),
  }
}

/** Of a host and the one that was launched in its place the plan names one: the new one from when the old one hands over. */
function kinship(member: Member, members: readonly Member[]): string | undefined {
  const isLeaving = ({ layers }: Member): boolean => layers.some(({ surges, state }) => surges && state === 'draining')
  if (isLeaving(member)) return 'another host is taking its place'
  const replaced = members.find(({ id }) => id === member.replaces?.node)
  const stays = replaced !== undefined && (replaced.status === 'alive' || replaced.status === 'suspect')
  return stays && !isLeaving(replaced) ? `it was launched in the place of ${replaced.name}, which stays` : undefined
}

/** The images that generations brought and that were not undone, each where it came last. */
function pastOf({ history, phase }: LedgerValue, layer: string): Draft['past'] {
  const kept = history.filter(past => past.layer === layer && (past.end?.phase ?? phase) === 'done')
  return kept
    .filter(({ image }, at) => kept.findLastIndex(other => other.image === image) === at)
    .map(({ image, version }) => ({ image, version }))
}
