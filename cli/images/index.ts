// Images: building, signing and replicating them, and the daemon's store. This index has the commands that sign, and is
// loaded on demand. store.ts loads with every command, so it may use no schema or codec.
export { imageBuild } from './build-image.ts'
export { imageReplicate } from './replicate.ts'
export { imageSign } from './sign.ts'
