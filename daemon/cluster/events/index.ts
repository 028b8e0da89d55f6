// Connects the user event state machine (membership/events) to the network and the disk.
// Events are journaled before they are announced, so a restart neither repeats nor loses one.
// The state machine decides their order.
export { createEvents, type Events } from './events.ts'
export type { NewEvent } from './outbox.ts'
