import type { LayerState, MembersChange, MemberView, RolloutStatusView } from '../../../../protocol/index.ts'

/**
 * A member, with `isReplacing` set while it holds a rollout permit. The flag is needed because, in large fleets, health
 * reports do not show that a layer is being replaced.
 */
type ListedMember = MemberView & { readonly isReplacing?: true }

/** The member list from the event stream. Each complete update is a new object, so views can compare by identity. */
export interface Fleet {
  readonly members: ReadonlyMap<string, ListedMember>
  /** False until the first complete update has arrived. */
  readonly whole: boolean
}

export const NOBODY: Fleet = { members: new Map(), whole: false }

/**
 * Returns a function that builds the member list from one connection's updates. The first update lists every member and
 * replaces any earlier state.
 */
export function createFleetReader(): (change: MembersChange) => Fleet | undefined {
  const members = new Map<string, MemberView>()
  return ({ members: changed, gone, more }) => {
    for (const id of gone) members.delete(id)
    for (const member of changed) members.set(member.id, member)
    if (more) return undefined
    return { members: new Map(members), whole: true }
  }
}

/** The hosts that hold a permit to replace one of their layers. */
export const replacingIn = (rollouts: readonly Pick<RolloutStatusView, 'permits'>[]): string[] =>
  rollouts.flatMap(({ permits }) => permits.flatMap(({ node, kind }) => (REPLACING.includes(kind) ? [node] : [])))
const REPLACING: readonly string[] = ['replace', 'revert', 'renew']

export function withReplacing(fleet: Fleet, nodes: readonly string[]): Fleet {
  if (nodes.length === 0) return fleet
  const members = new Map(fleet.members)
  for (const node of nodes) if (members.has(node)) members.set(node, { ...members.get(node)!, isReplacing: true })
  return { ...fleet, members }
}

/** One-word summaries of a member's status, health and layer states, worst first. */
export const CONDITIONS = ['failed', 'failing', 'suspect', 'changing', 'unknown', 'well', 'away', 'left'] as const
export type Condition = (typeof CONDITIONS)[number]

/** The filter for all conditions that need attention. */
export const TROUBLE = 'trouble'
export const isTrouble = (condition: Condition): boolean =>
  condition === 'failed' || condition === 'failing' || condition === 'suspect'

export const CONDITION_WORDS: Readonly<Record<Condition, string>> = {
  failed: 'failed',
  failing: 'failing checks',
  suspect: 'suspect',
  changing: 'changing',
  unknown: 'health unknown',
  well: 'healthy',
  away: 'away',
  left: 'left',
}

/** Layer states in which a program is deliberately down, or about to be. */
export const CHANGING: readonly LayerState[] = ['draining', 'starting', 'verifying', 'reverting']

export function conditionOf({ status, health, drained, layers, isReplacing }: ListedMember): Condition {
  if (status === 'failed' || status === 'overdue') return 'failed'
  if (status === 'suspect' || status === 'away' || status === 'left') return status
  // Test for maintenance before health, because a member that is drained or updating is expected to fail its checks.
  if (drained !== null || layers.some(({ state }) => CHANGING.includes(state))) return 'changing'
  if (health === 'failing' || layers.some(({ state }) => state === 'failed')) return 'failing'
  if (isReplacing === true) return 'changing'
  return health === 'passing' ? 'well' : 'unknown'
}

export interface Filter {
  /** Search text. It matches part of a name, version, tag or taint, or the beginning of an id. */
  readonly text: string
  /** One of `CONDITIONS`, `TROUBLE` for all members that need attention, or empty for all members. */
  readonly condition: string
  readonly zone: string
  readonly group: string
}

export const NO_FILTER: Filter = { text: '', condition: '', zone: '', group: '' }

export type SortOrder = 'name' | 'condition' | 'zone' | 'group' | 'since'

/** The members that match the filter, in the given order and then by name. */
export function select(fleet: Fleet, filter: Filter, order: SortOrder): MemberView[] {
  const text = filter.text.trim().toLowerCase()
  const found = [...fleet.members.values()].filter(
    member =>
      (filter.zone === '' || member.zone === filter.zone) &&
      (filter.group === '' || member.group === filter.group) &&
      (filter.condition === '' || isOf(conditionOf(member), filter.condition)) &&
      (text === '' || matches(member, text)),
  )
  const byName = (a: MemberView, b: MemberView): number => compare(a.name, b.name) || compare(a.id, b.id)
  switch (order) {
    case 'name':
      return found.sort(byName)
    case 'condition':
      return found.sort((a, b) => rank(a) - rank(b) || byName(a, b))
    case 'zone':
      return found.sort((a, b) => compare(a.zone, b.zone) || byName(a, b))
    case 'group':
      return found.sort((a, b) => compare(a.group, b.group) || byName(a, b))
    case 'since':
      return found.sort((a, b) => b.since - a.since || byName(a, b))
    default:
      return order satisfies never
  }
}

const isOf = (condition: Condition, wanted: string): boolean =>
  wanted === TROUBLE ? isTrouble(condition) : condition === wanted

const rank = (member: MemberView): number => CONDITIONS.indexOf(conditionOf(member))

/** Compares names in natural order, so that web-9 sorts before web-10. */
export const compare = new Intl.Collator('en', { numeric: true }).compare

function matches({ id, name, tags, taint, drained, layers, addrs }: MemberView, text: string): boolean {
  return (
    (drained !== null && `drained ${drained}`.toLowerCase().includes(text)) ||
    name.toLowerCase().includes(text) ||
    id.toLowerCase().startsWith(text) ||
    layers.some(({ version, digest }) => version?.toLowerCase().includes(text) || digest?.startsWith(text)) ||
    Object.entries(tags).some(([key, value]) => `${key}=${value}`.toLowerCase().includes(text)) ||
    addrs.some(address => address.includes(text)) ||
    taint.some(reason => `tainted ${reason}`.toLowerCase().includes(text))
  )
}
