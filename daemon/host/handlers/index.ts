// Event handlers: the operator's scripts for member events, user events and queries.
// Scripts have a timeout and a concurrency limit, and never block delivery. User events are read from a durable cursor.
// This folder depends only on the event bus and the user event log, not on how events arrive.
export type { EventLog } from './handler.ts'
export { createHandlers, type EventHandlers, type HandlersConfig } from './handlers.ts'
