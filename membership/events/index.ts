// User events: delivered once per node in causal order, buffered for replay, and synced to neighbours that lack them.
// A pure state machine that takes verified events. Its adapter, daemon/cluster/events, stores them before announcing.
// It may import only protocol/.
export { BUFFER, type BufferBounds, type BufferedEvent, type Delivered, toBuffered } from './buffer.ts'
export { decodeEventFrame, encodeEventFrame, isEventFrame } from './frames.ts'
export { compareEvents } from './gaps.ts'
export { restore } from './log.ts'
export { createEvents, type EventsMachine } from './machine.ts'
export { createEventRateLimiter, type EventRateLimiter } from './rate-limit.ts'
export {
  type EventsEffect,
  type EventsInput,
  type EventsMachineInit,
  type EventsState,
  type EventVerdict,
  type JournaledEffect,
  NO_EVENTS,
} from './types.ts'
