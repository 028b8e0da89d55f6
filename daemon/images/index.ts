// Image distribution: serves the chunks that this node has and downloads the rest from many peers at once.
// rollout/swarm decides which chunk to request from which peer, and rollout/images/verify-chunk.ts checks each one
// before it is stored. This folder knows nothing of membership or rollouts: callers name the providers and the images.

export { estimateTransfer } from './estimate.ts'
export { createHolders, type Holders } from './holders.ts'
export { createImages } from './images.ts'
export { lastOfRepacked } from './legacy/repacked.ts'
export { openPins } from './pins.ts'
export { createRetention, type Retention, type RetentionReason } from './retention.ts'
export { createScrub, type Scrub } from './scrub.ts'
export { createSpareCopies, type SpareCopies } from './spare-copies.ts'
export { createThrottles, type Throttles } from './transfer/limits.ts'
export type { Images } from './types.ts'
