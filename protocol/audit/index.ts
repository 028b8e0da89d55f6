// The audit log's format: entries, their hash chain, and the signed heads that nodes store for each other. It is enough
// to verify a log offline, without a daemon.
export * from './chain.ts'
export * from './entry.ts'
export * from './head.ts'
