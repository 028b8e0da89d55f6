import type { ActionOf, LedgerValue, Refusal } from '../state/value.ts'
import { isWrittenOff, withReadmitted } from './exclusions.ts'
import { refuse } from './refusal.ts'

// Readmits a written-off node. Any member could replay a signed write-off or readmission, so old orders are refused.

/**
 * How many `fleetctl node readmit` commands the ledger remembers, to detect replays. Once the list is full, a command
 * is refused if it was signed before every entry.
 */
export const MAX_READMITTED = 32

export const WRITTEN_OFF =
  'this host was written off (declared permanently lost), and gets no updates until "fleetctl node readmit" is run for it'

export function refuseIfSuperseded(
  { readmitted = [] }: LedgerValue,
  { node, signedAt }: ActionOf<'write-off' | 'readmit'>,
): Refusal | undefined {
  const oldest = readmitted.length === MAX_READMITTED ? readmitted[0] : undefined
  const last = readmitted.find(entry => entry.node === node) ?? oldest
  return last !== undefined && signedAt !== undefined && signedAt <= last.signedAt
    ? refuse(
        'stale',
        'this command must have a later timestamp than the last "fleetctl node readmit"; check your clock, and run the command again',
      )
    : undefined
}

/**
 * Lets a written-off node receive updates again. Rollouts in progress do not wait for it: it catches up later, like a
 * node that they skipped.
 */
export function readmit(value: LedgerValue, action: ActionOf<'readmit'>): LedgerValue | Refusal {
  const { node, signedAt } = action
  if (signedAt === undefined)
    return refuse('phase', 'cannot readmit the node: the request has no signed order from an operator')
  const superseded = refuseIfSuperseded(value, action)
  if (superseded !== undefined)
    return isWrittenOff(value, node) ? superseded : refuse('unchanged', 'this node is not written off')
  // Record the signed readmit command even if the node is not written off. Otherwise the command could be replayed to
  // undo a later write-off.
  const readmitted = [...(value.readmitted ?? []).filter(entry => entry.node !== node), { node, signedAt }]
    .sort((a, b) => a.signedAt - b.signedAt)
    .slice(-MAX_READMITTED)
  return { ...value, ...withReadmitted(value, node), readmitted, version: value.version + 1 }
}
