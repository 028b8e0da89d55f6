import type { VoterRequest } from '../../../rollout/index.ts'

/** Counters of this node's ledger activity since it started, across all groups. */
export interface LedgerStats {
  /** The number of request rounds, by type. A round sends one request to every voter of a group. */
  readonly rounds: Map<VoterRequest['type'], number>
  /** The number of signed ledger values that this node has gossiped, and the size of the largest. */
  notices: number
  largestNoticeBytes: number
}

export const createLedgerStats = (): LedgerStats => ({
  rounds: new Map((['read', 'prepare', 'accept', 'install'] as const).map(type => [type, 0])),
  notices: 0,
  largestNoticeBytes: 0,
})
