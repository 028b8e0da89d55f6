export { findDrift as run } from './drift.ts'
