// The content-addressed image store on disk: building, verifying, storing, unpacking and collecting images.
// Every chunk is checked against its digest in verify-chunk.ts. Nothing here uses the network.

export { Arrivals } from './arrivals.ts'
export { type BuildRequest, type BuiltImage, buildImage, storeContent } from './build.ts'
export * from './bundle.ts'
export { openBundleFile } from './bundle-file.ts'
export { checksumBefore, HEADROOM } from './chunk-store.ts'
export { type Collection, decideCollection, type StoreState } from './collect.ts'
export { addOciImage, aliasOf, MAX_ALIASES, type OciBlob, type Span, spansOf } from './oci.ts'
export { MAX_DOCUMENT_BYTES, MEDIA_TYPE, type OciDescriptor, type OciDocument, parseDocument } from './oci-document.ts'
export { MAX_WINDOW_CHUNKS } from './patches/layout.ts'
export { applyImagePatch, makePatch, positionsNotIn } from './patches/patch.ts'
export * from './patches/window.ts'
export * from './slot/index.ts'
export { type Amount, createSpace, inBytes, mib, type SpaceInit, type SpaceLimits, type SpaceUse } from './space.ts'
export * from './store.ts'
export { ImageUploads, parseIndexPart } from './uploads.ts'
export { chunkOf, type VerifiedChunk, verifyChunk, verifyRun } from './verify-chunk.ts'
