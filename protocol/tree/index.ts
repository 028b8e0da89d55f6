// Turns files into the content of an image. fleetctl and the daemon share this code, so both compute the same digest
// for a tree. This folder is the only part of protocol/ that does I/O, and is not exported by protocol/index.ts.

export { warnOfAttributes } from './capabilities.ts'
export { type CredentialRules, type ScanRecord, withoutKeys } from './credentials.ts'
export { cutTree } from './cut-tree.ts'
export { type PathSelection, readDirectory } from './directory.ts'
export * from './entry.ts'
export { cannotRead, readFileEntry } from './file.ts'
export type { Part, Tree } from './parts.ts'
export { hasExactCtime } from './settled.ts'
export { isExecutable, readPlainFile, readSingleFile } from './single-file.ts'
export { assertFits, MAX_IMAGE_BYTES } from './size-limit.ts'
export { openTree } from './tree.ts'
export { quote, Warnings } from './warnings.ts'
