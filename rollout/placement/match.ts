import type { NodeId, Placement, Selector } from '../../protocol/index.ts'
import type { App } from '../ledger/state.ts'

/** What plans and placements choose a host by. */
export interface HostLabels {
  readonly name: string
  /** Whether its tags match. Undefined while the patterns are being compiled. */
  matches(selector: Selector): boolean | undefined
}

export const matchesPlacement = ({ tags, hosts }: Placement, host: HostLabels): boolean =>
  (hosts.length === 0 || hosts.includes(host.name)) && host.matches(tags) === true

/** Whether an app belongs on a host. One without a placement belongs on all. */
export function isPlaced(
  { placement, assignment }: Pick<App, 'placement' | 'assignment'>,
  node: NodeId,
  host: HostLabels,
): boolean {
  if (assignment !== null) return assignment.includes(node)
  return placement === null || matchesPlacement(placement, host)
}

/** Every selector that decides what a host should run of an app. */
export const selectorsOf = ({ placement, terms, target }: App): Selector[] =>
  [
    placement?.tags,
    terms?.select,
    ...(target?.scopes.map(({ select }) => select) ?? []),
    ...(target?.hold?.lifted ?? []),
  ].filter(selector => selector != null)
