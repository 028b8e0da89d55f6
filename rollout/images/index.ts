// The content-addressed image store on disk: building, verifying, storing, unpacking and collecting images.
// Every chunk is checked against its digest in verify-chunk.ts. Nothing here uses the network.

export { Arrivals } from './arrivals.ts'
export { type BuildRequest, type BuiltImage, buildImage, storeContent } from './build.ts'
export {
  BUNDLE_MAGIC,
  type BundledKind,
  type BundleFormat,
  type BundleHead,
  type BundlePart,
  type BundleParts,
  type BundleSource,
  bundleOf,
  readBundle,
  windowFrame,
} from './bundle.ts'
export { openBundleFile } from './bundle-file.ts'
export { checksumBefore, HEADROOM } from './chunk-store.ts'
export { type Collection, type CollectOptions, decideCollection, RECENT_USE_MS, type StoreState } from './collect.ts'
export { addOciImage, aliasOf, MAX_ALIASES, type OciBlob, type Span, spansOf } from './oci.ts'
export { MAX_DOCUMENT_BYTES, MEDIA_TYPE, type OciDescriptor, type OciDocument, parseDocument } from './oci-document.ts'
export { MAX_WINDOW_CHUNKS } from './patches/layout.ts'
export { applyImagePatch, makePatch, positionsNotIn } from './patches/patch.ts'
export {
  decodeWindow,
  encodeWindow,
  fromRuns,
  invalidPatch,
  isInvalidPatch,
  MAX_ENCODED_WINDOW_BYTES,
  type PatchWindow,
  toRuns,
} from './patches/window.ts'
export * from './slot/index.ts'
export { type Amount, createSpace, mib, type Space, type SpaceInit, type SpaceLimits, type SpaceUse } from './space.ts'
export {
  type ChunkReader,
  type ChunkWriter,
  contentOf,
  type Hold,
  type ImageCatalog,
  type ImageStore,
  imageNotFound,
  type Metadata,
  openStore,
  type StoredImage,
  type StoreMaintenance,
} from './store.ts'
export { ImageUploads, parseIndexPart } from './uploads.ts'
export { chunkOf, type VerifiedChunk, verifyChunk, verifyRun } from './verify-chunk.ts'
