// What a ledger's voters propose with nobody asking. Each duty is one file with the shape in duty.ts, listed in
// machine.ts. A duty only says what is due; scheduler.ts decides when to look and when to propose. Nothing here reads a
// clock, sets a timer or changes the member list.
export type { DutyAction, DutyEffect, Fleet } from './duty.ts'
export { createDuties, type Duties, type DutyInput, GROUP_DUTIES, LOCAL_DUTIES } from './machine.ts'
export { createPresence } from './presence.ts'
