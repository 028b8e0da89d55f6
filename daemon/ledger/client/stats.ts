import type { VoterRequest } from '../../../rollout/index.ts'

/** Counters of this node's ledger activity since it started, across all groups. */
export interface LedgerStats {
  /** The number of request rounds, by type. A round sends one request to every voter of a group. */
  readonly rounds: Map<VoterRequest['type'], number>
  /** The number of signed ledger values that this node has gossiped, and the size of the largest. */
  gossiped: number
  largestGossipBytes: number
}

export const createLedgerStats = (): LedgerStats => ({
  rounds: new Map((['read', 'prepare', 'accept', 'install'] as const).map(type => [type, 0])),
  gossiped: 0,
  largestGossipBytes: 0,
})
