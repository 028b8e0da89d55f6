import type { LedgerAction } from '../value.ts'

/**
 * Whether the reducer of fleetd 0.1 would misread the action. It then travels in a field that 0.1 does not know. A 0.1
 * voter takes the result for a value that is written again, which it stores unchecked, and declines to propose it.
 */
export const isExtended = (action: LedgerAction): boolean =>
  action.type === 'skip' || (action.type === 'grant' && (action.converge !== undefined || action.failing === true))

/** Whether a voter of fleetd 0.1 proposes this action for another host. A newer one proposes any, and reads too. */
export const isForwardableToAll = (action: LedgerAction | null): boolean =>
  action !== null &&
  ['grant', 'already', 'unwell', 'soaked', 'stall'].includes(action.type) &&
  !isExtended(action) &&
  !(action.type === 'grant' && (action.drain === true || action.reboot !== undefined))
