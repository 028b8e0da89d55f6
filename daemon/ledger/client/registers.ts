import type { NodeId } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import type { HandoverStore } from '../reconfiguration/handover-store.ts'

/** The per-group ledger operations that are needed to maintain the set of voters. */
export interface Registers {
  /**
   * Lists the groups whose last known voters include this node. Checks `groups` and every group already in use here.
   */
  votedGroups(groups: Iterable<string>): readonly string[]
  lastVoters(group: string): Pick<LedgerValue, 'voters' | 'epoch'>
  useVotersOf(value: LedgerValue): void
  isMajorityAlive(group: string): boolean
  probe(node: NodeId, group: string, signal: AbortSignal): Promise<void>
  install(value: LedgerValue, signal: AbortSignal): Promise<void>
}

export const registersOf = (
  { of, used }: LedgerTable,
  handovers: Pick<HandoverStore, 'inherited'>,
  self: NodeId,
): Registers => ({
  votedGroups: groups =>
    [...new Set([...groups, ...used()])].filter(group => {
      const { voters, epoch } = of(group).view.lastVoters()
      const inherited = handovers.inherited(group)
      return (
        voters.includes(self) || (inherited !== undefined && inherited.epoch > epoch && inherited.voters.includes(self))
      )
    }),
  lastVoters: group => of(group).view.lastVoters(),
  useVotersOf: value => of(value.group).useVotersOf(value),
  isMajorityAlive: group => of(group).quorum.isMajorityAlive(),
  probe: (node, group, signal) => of(group).quorum.probe(node, signal),
  install: (value, signal) => of(value.group).quorum.install(value, signal),
})
