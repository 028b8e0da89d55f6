// Commands that build, sign and replicate images, and manage the daemon's store. This index exports those that sign,
// and is loaded on demand. store.ts loads with every command, so it must not import schemas or codecs.
export { imageBuild } from './build-image.ts'
export { imageReplicate } from './replicate.ts'
export { imageSign } from './sign.ts'
