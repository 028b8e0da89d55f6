import { isLocalLedger, isLocalToken } from '../ledger/local/ledger.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import type { ReplacementState } from './state.ts'
import type { Intent } from './types.ts'

// A device can lose its voters for months while it holds one of the group's permits. A plan with `coordination: local`
// must still reach it, so the device returns to service and forgets the permit. Once it reconnects, it releases that
// permit like any other that no layer uses.

export const SUPERSEDED = 'the voters do not answer, and a plan with local coordination is waiting'

const isGroupPermit = ({ surges }: ReplacementState, { token }: Intent): boolean => !surges && !isLocalToken(token)

/** Whether the layer holds a permit of the group, and is waiting for voters that have not answered. */
export function awaitsVoters(m: ReplacementState): boolean {
  const { stage, failures } = m
  if (stage.at !== 'resuming' && stage.at !== 'rereading' && stage.at !== 'releasing') return false
  return isGroupPermit(m, stage.intent) && (stage.at === 'resuming' || failures > 0)
}

/** Whether a local plan for this layer is waiting for the layer to give up its permit of the group. */
export const isSuperseded = (m: ReplacementState, intent: Intent): boolean =>
  isGroupPermit(m, intent) &&
  isLocalLedger(m.value) &&
  m.plan?.body.layer === m.layer &&
  m.ledger !== null &&
  isForward(activePhase(m.ledger))
