// Exports images to bundle files and imports them on offline hosts. A bundle is trusted no more than a peer: its
// policies, signatures, index and chunks are all verified. This folder is loaded on first use.

export { formatFor } from '../legacy/bundle-format.ts'
export { exportImage, importImage } from './bundles.ts'
