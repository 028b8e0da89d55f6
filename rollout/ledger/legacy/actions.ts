import { type LedgerAction, UNHEALTHY } from '../state/value.ts'

/**
 * Whether fleetd 0.1 would misread the action. Such an action is sent in a field that 0.1 ignores. A 0.1 voter then
 * sees a write with no action, and stores the value unchecked. It never proposes the action itself.
 */
export const isExtended = (action: LedgerAction): boolean =>
  action.type === 'skip' || (action.type === 'grant' && (action.converge !== undefined || action.failing === true))

/** Whether a fleetd 0.1 voter can propose this action for another host. Newer voters accept any action or read. */
export const isForwardableToAll = (action: LedgerAction | null): boolean =>
  action !== null &&
  ['grant', 'already', UNHEALTHY, 'soaked', 'stall'].includes(action.type) &&
  !isExtended(action) &&
  !(action.type === 'grant' && (action.drain === true || action.reboot !== undefined))
