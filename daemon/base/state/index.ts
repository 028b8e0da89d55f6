// The data directory: the node's identity, its epoch and small durable values, locked by one daemon at a time.
// Writes are synced before they are acknowledged. Missing or damaged state is an error, never replaced by a default.
// This folder does not use the network or interpret what it stores.
export { type DataDir, openDataDir } from './data-dir.ts'
export type { Database } from './database.ts'
export { diskError } from './disk-error.ts'
export { syncDirectory, writeDurably } from './durable.ts'
export { identify, isAlive, type ProcessIdentity } from './process-identity.ts'
export { APP_DATA, LAYERS, share, shareWithPrograms } from './sharing.ts'
export type { FleetState, Stores } from './stores.ts'
