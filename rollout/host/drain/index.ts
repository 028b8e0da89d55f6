// The pure state machine that drains a whole host under a permit and returns it to service.
export * from './machine.ts'
