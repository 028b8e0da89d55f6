// User events: delivered once per node in causal order, buffered for replay, and synced to neighbours that lack them.
// This module is a pure state machine that takes verified events, and may import only protocol/. Its adapter,
// daemon/cluster/events, writes each event to disk before announcing it.
export { type BufferBounds, type BufferedEvent, type Delivered, toBuffered } from './buffer.ts'
export { isEventFrame } from './frames.ts'
export { restore } from './log.ts'
export { createEvents, type EventsMachine } from './machine.ts'
export { createEventRateLimiter } from './rate-limit.ts'
export { type EventsEffect, type EventsInput, type EventsState, type JournaledEffect, NO_EVENTS } from './types.ts'
