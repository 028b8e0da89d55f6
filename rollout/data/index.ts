// Decides when an app's snapshots are taken, which are kept, and which hosts hold them. It does no I/O.
export * from './current.ts'
export * from './holders.ts'
export * from './key-shares.ts'
export * from './retention.ts'
export * from './schedule.ts'
