// The data directory: the node's identity, its epoch and small durable values, locked by one daemon at a time.
// Writes are synced before they are acknowledged. Damaged state is restored or set aside, and always reported.
// This folder does not use the network or interpret what it stores.
export type { DamageLog } from './damage.ts'
export { type DataDir, type DataDirView, openDataDir, viewDataDir } from './data-dir.ts'
export type { Database } from './database.ts'
export { diskError, isUnwritable } from './disk-error.ts'
export { readIfThere, syncDirectory, unlessMissing, writeDurably } from './durable.ts'
export { type JsonFile, openJsonFile } from './json-file.ts'
export { bootId, identify, isAlive, type ProcessIdentity } from './process-identity.ts'
export { readRecord } from './record.ts'
export { APP_DATA, INGRESS, LAYERS, share, shareWithPrograms } from './sharing.ts'
export { PLAIN_FILES, type SparedFiles } from './spares.ts'
export type { Stores } from './stores.ts'
