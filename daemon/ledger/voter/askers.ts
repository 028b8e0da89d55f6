import { assertMayOrder, type NodeId, openOrder, type Plan, toFleetError } from '../../../protocol/index.ts'
import {
  type Asker,
  appState,
  forbidden,
  type LedgerAction,
  type LedgerValue,
  layerOf,
  matchesPlacement,
  rostersOf,
} from '../../../rollout/index.ts'
import { positionVacatedBy } from '../../cluster/members/predecessors.ts'
import type { LedgerContext } from '../context.ts'
import { mayOmitSignature } from '../legacy/unsigned-orders.ts'

/**
 * Returns this voter's reason for refusing to propose a member's action, or undefined if the action is allowed. `read`
 * fetches the ledger value, which is needed only to check an operator's order or a failover.
 */
export type CheckAsker = (
  from: NodeId,
  group: string,
  action: LedgerAction,
  read: () => Promise<LedgerValue | null>,
) => Promise<string | undefined>

export function createAskerCheck({ trust, directory, plans, log, selectors }: LedgerContext): CheckAsker {
  function askerOf(node: NodeId, group: string, value: LedgerValue | null): Asker {
    const roster = (): Plan['roster'] => (value === null ? [] : rostersOf(value, plans.get))
    return {
      node,
      isInGroup: directory.find(node)?.group === group,
      get mayOmitSignature() {
        return mayOmitSignature({ trust, directory }, node)
      },
      openOrder(bytes) {
        try {
          const order = openOrder(trust.demand(), bytes)
          const layer = value === null ? undefined : layerOf(value, order.body.generation)
          assertMayOrder(trust.demand(), order, layer)
          return order
        } catch (error) {
          return toFleetError(error).message
        }
      },
      matches(app) {
        const [placement, member] = [value && appState(value, app).placement, directory.find(node)]
        return placement !== null && member !== undefined && matchesPlacement(placement, selectors.labelsOf(member))
      },
      isAbsent: other => !['alive', 'suspect'].includes(directory.find(other)?.status ?? ''),
      vacatedBy: successor => positionVacatedBy(successor, roster(), directory),
    }
  }

  return async (from, group, action, read) => {
    const signed = (action.type === 'start' && action.supersedes) || action
    const failingOver = action.type === 'move' && action.step === 'begin' && action.isFailover ? action.apps : []
    const value = ('order' in signed && signed.order !== undefined) || failingOver.length > 0 ? await read() : null
    if (value !== null && failingOver.length > 0)
      await selectors.compileSelectors(failingOver.map(app => appState(value, app).placement?.tags ?? []))
    const reason = forbidden(group, action, askerOf(from, group, value))
    if (reason !== undefined)
      log.debug(
        { from, group, action: action.type, reason },
        'refused a ledger change that the requesting member is not allowed to make',
      )
    return reason
  }
}
