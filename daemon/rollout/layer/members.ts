import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'
import type { UnavailableMember } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { askForConfirmation } from './confirmation.ts'
import type { RosterPosition } from './roster-position.ts'

/** What one layer needs from the other members. */
export interface LayerMembers {
  /** The members that count against the budget when this layer is replaced. */
  unavailable(driver: Pick<Driver, 'surge' | 'settings'>, byApp: boolean): readonly UnavailableMember[]
  /** Asks peers whether they see this node, or its successor, alive and healthy. */
  confirm(node: NodeId, signal: AbortSignal): Promise<{ enough: boolean; reason: string }>
  /** The predecessor whose position in the plan's roster this node has inherited, if any. */
  inheritedPosition(plan: Statement<Plan> | undefined): NodeId | undefined
  /** Hands off this node's votes and leaves the fleet, after `successor` has taken over. */
  leave(successor: NodeId | undefined, signal: AbortSignal): Promise<void>
}

export function createLayerMembers(
  { network, directory, labels }: NodeContext,
  { host, voters }: Pick<Ledger, 'host' | 'voters'>,
  position: RosterPosition,
  layer: string,
): LayerMembers {
  const isKnownTo = (peer: NodeId): boolean => directory.find(peer)?.features.includes('releases') === true
  return {
    unavailable(driver, byApp) {
      // A surge takes no host down before its successor serves.
      if (driver.surge !== undefined) return directory.down(labels().group)
      if (byApp) return directory.notServingByApp(labels().group, network.self)
      return directory.notServing(labels().group, network.self, driver.settings().fromRelease ? layer : undefined)
    },
    confirm: (node, signal) =>
      askForConfirmation(network, node, directory.alivePeers(), signal, {
        alone: host.local() !== undefined,
        layer: node === network.self ? { name: layer, isKnownTo } : undefined,
        hasQuorum: async () => (await host.read(null, signal).catch(() => null)) !== null,
      }),
    inheritedPosition: position.update,
    async leave(successor, signal) {
      await voters.handOff(successor, signal)
      await directory.members()?.leave()
    },
  }
}
