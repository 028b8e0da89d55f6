import type { NodeId, Placement, Selector } from '../../protocol/index.ts'
import type { App } from '../ledger/state/state.ts'

/** The host attributes that plans and placements select on. */
export interface HostLabels {
  readonly name: string
  /** Whether the host's tags match the selector. Undefined while the patterns are being compiled. */
  matches(selector: Selector): boolean | undefined
}

export const matchesPlacement = ({ tags, hosts }: Placement, host: HostLabels): boolean =>
  (hosts.length === 0 || hosts.includes(host.name)) && host.matches(tags) === true

/** Whether an app belongs on a host. An app without a placement belongs on every host. */
export function isPlaced(
  { placement, assignment }: Pick<App, 'placement' | 'assignment'>,
  node: NodeId,
  host: HostLabels,
): boolean {
  if (assignment !== null) return assignment.includes(node)
  return placement === null || matchesPlacement(placement, host)
}

/** Whether the app's data is being copied to a host, which meanwhile prepares to run the app. */
export const isArriving = ({ moves }: Pick<App, 'moves'>, node: NodeId): boolean => moves?.current?.to === node

/** Returns every tag selector that affects whether a host runs this app, and with which image. */
export const selectorsOf = ({ placement, terms, target }: App): Selector[] =>
  [
    placement?.tags,
    terms?.select,
    ...(target?.scopes.map(({ select }) => select) ?? []),
    ...(target?.hold?.lifted ?? []),
  ].filter(selector => selector != null)
