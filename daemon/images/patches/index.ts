// Moves the next version of an image as a patch, before the swarm fetches whatever is still missing. A patch is only a
// shortcut: its chunks are verified like any others, and no failure here fails a download.

export { createPatches, type Patches } from './patches.ts'
