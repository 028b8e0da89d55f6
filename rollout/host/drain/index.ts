// The pure state machine that drains a whole host under a permit and returns it to service.
export { createDrain, type Drain, type DrainEffect, type DrainInput, type DrainIntent, UNWELL_FOR } from './machine.ts'
