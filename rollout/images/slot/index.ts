// Unpacks an image into a slot, seals the slot, and compares the slot with its image. Except for small images, this
// work runs in worker threads (*.job.ts), which must not import the store.

export type { Donor } from './donor.ts'
export type { Drift } from './drift.ts'
export { type Entry, entriesOf } from './entries.ts'
export type { Copy, TopFile } from './extract.job.ts'
export { withFileReader } from './file-reader.ts'
export { type ImageFiles, imageFilesOf } from './image-files.ts'
export { deleteListing, saveListing } from './listing.ts'
export { differenceOf, driftOf, unpackImage } from './operations.ts'
export { O_PATH, openBeneath, PathHandle, walkExclusive } from './path-handle.ts'
export { type ContentReader, readRange } from './reader.ts'
export { chownPrivateFiles, erase, isEditedSince, makeWritable, seal, unseal, unshare } from './seal.ts'
export { bytesOnDisk } from './source.ts'
export { tarHeaders } from './tar.ts'
export type { Unpacked } from './unpack.ts'
