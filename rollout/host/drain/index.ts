// The pure state machine that drains a whole host under a permit and returns it to service.
export {
  createDrain,
  type Drain,
  type DrainEffect,
  type DrainInput,
  type DrainIntent,
  UNHEALTHY_HOLD_MS,
} from './machine.ts'
