import type { VoterRequest } from '../../rollout/index.ts'

/** What this node has done for all ledgers since it started. */
export interface LedgerStats {
  /** Requests to all voters of a group, by type. */
  readonly rounds: Map<VoterRequest['type'], number>
  /** The notices that it gossiped, and the size of the largest. */
  notices: number
  largestNoticeBytes: number
}

export const createLedgerStats = (): LedgerStats => ({
  rounds: new Map((['read', 'prepare', 'accept', 'install'] as const).map(type => [type, 0])),
  notices: 0,
  largestNoticeBytes: 0,
})
