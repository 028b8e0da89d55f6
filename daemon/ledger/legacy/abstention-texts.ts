// A fleetd 0.2 voter abstains without an error code, so the reason is recognized by these phrases in its message.
// fleetd 0.2 looks for the same phrases in the errors of other voters.
const LOST_STATE = /it has lost its ledger state|its ledger state is older/
const DISPUTED_RECOVERY = /it disputes the last recovery/

export function abstentionInText(message: string): 'lost-state' | 'disputed-recovery' | undefined {
  if (LOST_STATE.test(message)) return 'lost-state'
  return DISPUTED_RECOVERY.test(message) ? 'disputed-recovery' : undefined
}
