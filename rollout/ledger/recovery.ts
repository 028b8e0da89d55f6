import { ERA, eraOf, type Millis, type NodeId, type Recovery } from '../../protocol/index.ts'
import { genesis } from './apply.ts'
import type { LedgerValue, Permit } from './value.ts'

/** How far to skip ahead, past any tokens and generations that only the lost voters knew about. */
const SAFETY_GAP = { tokens: 1_000_000, generations: 100 }

/**
 * The first value of a recovered ledger. It depends only on the signed statement, so every voter of every version
 * computes the same value. Do not add to or reword its `reason`.
 *
 * The lost voters' last grants may be unknown, so every member that might be out of service starts with a permit.
 * Nothing new is granted until enough of those are released to get under the budget.
 */
export function recovered(recovery: Recovery): LedgerValue {
  const { group, epoch, voters, members, version, generation, nextToken, targets, denied, fenced, at, reason } =
    recovery
  const permit = ({ node, zone }: Recovery['members'][number], index: number): Permit => ({
    token: nextToken + index,
    node,
    zone,
    kind: 'recover',
    generation,
    since: at,
  })
  return {
    ...genesis(group, voters),
    ...{ epoch, version, generation, phase: 'aborted', reason, targets, denied, fenced, progressAt: at },
    nextToken: nextToken + members.length,
    permits: members.map(permit),
  }
}

/**
 * Drafts a recovery for an operator to sign. `base` is the newest value that a surviving node knows, and `planned` the
 * highest generation of any known plan.
 */
export function draftRecovery(
  base: LedgerValue,
  found: Pick<Recovery, 'voters' | 'lost' | 'members'> & { planned: number; now: Millis; chance: number },
): Recovery {
  const fenced: NodeId[] = [...new Set([...base.fenced, ...found.lost])].slice(-256)
  return {
    group: base.group,
    epoch: (eraOf(base.epoch) + 1) * ERA + found.chance,
    voters: [...found.voters],
    lost: [...found.lost],
    members: found.members.filter(({ node }) => !fenced.includes(node)),
    version: base.version + 1,
    generation: Math.max(base.generation, found.planned) + SAFETY_GAP.generations,
    nextToken: base.nextToken + SAFETY_GAP.tokens,
    targets: { ...base.targets },
    denied: [...base.denied],
    fenced,
    at: found.now,
    reason: '',
  }
}
