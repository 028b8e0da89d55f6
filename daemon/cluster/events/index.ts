// Connects the user event state machine (membership/events), which orders the events, to the network and the disk.
// Events are journaled before they are delivered, so a restart neither repeats nor loses an event.
export { createEvents, type Events } from './events.ts'
