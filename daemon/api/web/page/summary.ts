import type { MemberView, RolloutList, RolloutStatusView } from '../../../../protocol/index.ts'
import { CONDITIONS, type Condition, compare, conditionOf, type Fleet } from './fleet.ts'

export type Counts = Readonly<Record<Condition, number>>

export interface Cell {
  readonly zone: string
  readonly group: string
  /** Sorted by condition, worst first, and then by name. */
  readonly members: readonly MemberView[]
  readonly counts: Counts
}

export interface FleetMap {
  readonly zones: readonly string[]
  readonly groups: readonly string[]
  /** Returns the cell for a zone and group, or undefined if it has no members. */
  cell(zone: string, group: string): Cell | undefined
  /** The number of members in the largest cell. */
  readonly most: number
}

export function countsOf(members: Iterable<MemberView>): Counts {
  const counts = Object.fromEntries(CONDITIONS.map(condition => [condition, 0])) as Record<Condition, number>
  for (const member of members) counts[conditionOf(member)] += 1
  return counts
}

/** Arranges members by zone and group. Zones with the most members that need attention come first. */
export function mapOf(fleet: Fleet): FleetMap {
  const found = new Map<string, Map<string, MemberView[]>>()
  const groups = new Set<string>()
  for (const member of fleet.members.values()) {
    groups.add(member.group)
    const zone = found.get(member.zone) ?? new Map<string, MemberView[]>()
    found.set(member.zone, zone)
    const cell = zone.get(member.group)
    if (cell === undefined) zone.set(member.group, [member])
    else cell.push(member)
  }
  const cells = new Map<string, Map<string, Cell>>()
  const trouble = new Map<string, number>()
  let most = 0
  for (const [zone, byGroup] of found) {
    const row = new Map<string, Cell>()
    for (const [group, members] of byGroup) {
      members.sort((a, b) => rank(a) - rank(b) || compare(a.name, b.name))
      const counts = countsOf(members)
      most = Math.max(most, members.length)
      trouble.set(zone, (trouble.get(zone) ?? 0) + counts.failed + counts.failing + counts.suspect)
      row.set(group, { zone, group, members, counts })
    }
    cells.set(zone, row)
  }
  return {
    zones: [...found.keys()].sort((a, b) => trouble.get(b)! - trouble.get(a)! || compare(a, b)),
    groups: [...groups].sort(compare),
    cell: (zone, group) => cells.get(zone)?.get(group),
    most,
  }
}

const rank = (member: MemberView): number => CONDITIONS.indexOf(conditionOf(member))

/** Counts the image downloads on `members`, and averages their progress. Returns undefined if there are none. */
export function fetchingOf(members: readonly MemberView[]): { count: number; mean: number } | undefined {
  const progress = members.flatMap(({ layers }) =>
    layers.filter(({ state }) => state === 'fetching').map(layer => layer.progress),
  )
  if (progress.length === 0) return undefined
  return { count: progress.length, mean: progress.reduce((sum, part) => sum + part, 0) / progress.length }
}

/** Lists each group's newest rollout, followed by the group's other rollouts in progress. */
export const allRollouts = ({ rollouts, concurrent = [] }: RolloutList): RolloutStatusView[] =>
  rollouts.flatMap(newest => [newest, ...concurrent.filter(({ group }) => group === newest.group)])
