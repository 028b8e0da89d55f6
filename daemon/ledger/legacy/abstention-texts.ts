// A fleetd 0.2 voter sends no error code when it abstains, so these phrases in the error message identify the reason.
// fleetd 0.2 itself looks for the same phrases in other voters' errors.
const LOST_STATE = /it has lost its ledger state|its ledger state is older/
const DISPUTED_RECOVERY = /it disputes the last recovery/

export function abstentionInText(message: string): 'lost-state' | 'disputed-recovery' | undefined {
  if (LOST_STATE.test(message)) return 'lost-state'
  return DISPUTED_RECOVERY.test(message) ? 'disputed-recovery' : undefined
}
