// Measures what this host's apps use: processor time, memory and disk space. It only reads, and gossips nothing.
export { createUsage, type Usage } from './usage.ts'
