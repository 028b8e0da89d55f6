// Connects the user event machine (membership/events) to the network and the disk.
// Events are journaled before they are announced, so a restart neither repeats nor loses one.
// Ordering is decided by the machine, not here.
export { createEvents, type Events } from './events.ts'
export type { NewEvent } from './outbox.ts'
