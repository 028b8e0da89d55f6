export { createDrain, type Drain, type DrainEffect, type DrainInput, type DrainIntent, UNWELL_FOR } from './machine.ts'
