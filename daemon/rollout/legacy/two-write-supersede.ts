import type { ActionOf, ProposerOutcome } from '../../../rollout/index.ts'
import type { GroupLedgers } from '../../ledger/index.ts'

/**
 * Aborts a rollout and starts the next plan in two writes. A ledger in the format of fleetd 0.1 and 0.2 takes one action
 * in each write, and a voter on 0.3 drops `supersedes` from a start that it proposes for another member. Both then
 * refuse the start, and change nothing.
 */
export async function supersedeInTwoWrites(
  ledger: Pick<GroupLedgers, 'propose'>,
  start: ActionOf<'start'>,
  abort: ActionOf<'abort'>,
  signal: AbortSignal,
): Promise<ProposerOutcome> {
  const { group } = start.plan.body
  const aborted = await ledger.propose(group, abort, signal)
  return aborted.type === 'no-quorum' ? aborted : ledger.propose(group, start, signal)
}
