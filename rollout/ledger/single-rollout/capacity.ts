import { encode } from '../../../protocol/index.ts'
import { refuse } from '../rules/refusal.ts'
import type { LedgerAction, Refusal } from '../state/value.ts'
import { MAX_TARGETS, MAX_VALUE_BYTES, type SingleRolloutValue } from './value.ts'

/**
 * The ledger size above which permits are refused. The remaining space is reserved for actions that must never be
 * refused: a permit release that denies an image, an operator's order with a maximum-length reason, and a change of
 * voters.
 */
const MAX_BYTES_TO_GRANT = MAX_VALUE_BYTES - 5 * 1024
/**
 * The ledger size above which plans and write-offs are refused. It is lower than the limit for permits, so that a
 * running rollout still gets permits.
 */
const MAX_BYTES_TO_ADD = MAX_BYTES_TO_GRANT - 2 * 1024

const REMEDY = 'wait for permits to be released, or move the hosts to a new group'

/** Refuses an action that would make the ledger too large. Existing entries are never evicted to make room. */
export function refuseIfFull(
  before: SingleRolloutValue,
  action: LedgerAction,
  after: SingleRolloutValue,
): Refusal | undefined {
  if (action.type === 'start') {
    const layers = new Set([...Object.keys(after.targets), action.plan.body.layer])
    if (layers.size > MAX_TARGETS)
      return refuse(
        'conflict',
        `group ${after.group} already has images deployed to ${MAX_TARGETS} layers, which is the limit; reuse a layer's name, or use a new group`,
      )
  }
  const limit = sizeLimitOf(before, action, after)
  if (limit === undefined) return undefined
  const bytes = encode(after).byteLength
  if (bytes <= limit) return undefined
  return refuse(
    action.type === 'grant' ? 'budget' : 'conflict',
    `the ledger of group ${after.group} is full (${bytes} of ${limit} bytes, with ${before.permits.length} permits); ${REMEDY}`,
  )
}

function sizeLimitOf(
  before: SingleRolloutValue,
  { type }: LedgerAction,
  after: SingleRolloutValue,
): number | undefined {
  if (type === 'grant') return after.permits.length > before.permits.length ? MAX_BYTES_TO_GRANT : undefined
  // No size limit applies to declaring a permit holder lost, because removing its permit shrinks the ledger value.
  if (type === 'write-off') return after.permits.length < before.permits.length ? undefined : MAX_BYTES_TO_ADD
  return type === 'start' ? MAX_BYTES_TO_ADD : undefined
}
