export { type Objection, objectionTo, overPolicy, type Surroundings } from './validate.ts'
