// Commands that build, sign and replicate images, and manage the daemon's image store. This index exports the commands
// that create signatures, and is loaded on demand. store.ts is loaded on every fleetctl run, so it must not import
// schemas or codecs.
export { imageBuild } from './build-image.ts'
export { imageReplicate } from './replicate.ts'
export { imageSign } from './sign.ts'
