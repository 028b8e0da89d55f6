// Images as files: unpacking one into a slot, sealing the slot, and comparing it with its image. Unless it is small,
// the work is done by jobs, which run in threads of their own and may not import the store.

export type { ImageChange, ImageDifference } from './difference.job.ts'
export type { Donor } from './donor.ts'
export type { Difference, Drift } from './drift.ts'
export type { Copy, TopFile } from './extract.job.ts'
export { type ImageFiles, imageFilesOf } from './image-files.ts'
export { differenceOf, driftOf, unpackImage } from './operations.ts'
export { O_PATH, openBeneath, PathHandle, walkExclusive } from './path-handle.ts'
export { erase, handOverPrivateFiles, isEditedSince, makeWritable, seal, unseal, unshare } from './seal.ts'
export { bytesOnDisk } from './source.ts'
