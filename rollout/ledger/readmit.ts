import { isFenced, unfence } from './exclusions.ts'
import { refuse } from './refusal.ts'
import type { ActionOf, LedgerValue, Refusal } from './value.ts'

// Undoes a write-off. Members may keep both signed orders, and must not be able to use either again.

/** How many readmissions are recorded. Any order that was signed before all of those counts as superseded. */
export const MAX_READMITTED = 32

export const WRITTEN_OFF = 'this host was written off, and gets no update until "fleetctl node readmit" is run for it'

export function refuseIfSuperseded(
  { readmitted = [] }: LedgerValue,
  { node, signedAt }: ActionOf<'write-off' | 'readmit'>,
): Refusal | undefined {
  const oldest = readmitted.length === MAX_READMITTED ? readmitted[0] : undefined
  const last = readmitted.find(entry => entry.node === node) ?? oldest
  return last !== undefined && signedAt !== undefined && signedAt <= last.signedAt
    ? refuse('stale', 'the order was signed before the last readmission; check the clock, and sign it again')
    : undefined
}

/** Rollouts go on not waiting for the node. It catches up like one that they skipped. */
export function readmit(value: LedgerValue, action: ActionOf<'readmit'>): LedgerValue | Refusal {
  const { node, signedAt } = action
  if (signedAt === undefined) return refuse('phase', 'a readmission needs a signed order')
  const superseded = refuseIfSuperseded(value, action)
  if (superseded !== undefined)
    return isFenced(value, node) ? superseded : refuse('unchanged', 'this node is not written off')
  // Recorded even if the node is not written off, or the order could undo a later write-off.
  const readmitted = [...(value.readmitted ?? []).filter(entry => entry.node !== node), { node, signedAt }]
    .sort((a, b) => a.signedAt - b.signedAt)
    .slice(-MAX_READMITTED)
  return { ...value, ...unfence(value, node), readmitted, version: value.version + 1 }
}
