// Builds images from the caller's own files: reads a source, cuts it into chunks, and uploads those that the daemon
// lacks. Nothing here signs an image.

export type { Content, ContentFields } from './content.ts'
export { builtEarlier, measureOnce } from './legacy/earlier-image.ts'
export { buildOnOldDaemon } from './legacy/old-daemon.ts'
export { isUploadUnsupported } from './legacy/unsupported.ts'
export {
  findImage,
  type Measured,
  type MeasureOptions,
  measure,
  measureKnown,
  measureStored,
  withBlobs,
} from './measure.ts'
export { openSource } from './source.ts'
export { missingBytes, upload } from './upload.ts'
