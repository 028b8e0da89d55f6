// The decisions of BitTorrent-style image transfer: chunk selection, request windows, pacing and rate limits.
// Pure code without clock, socket or disk; daemon/images/transfer runs it. See docs/internals/image-transfer.md.

export * from './congestion-control.ts'
export * from './delta-bases.ts'
export * from './machine.ts'
export * from './rate-limiter.ts'
export { createSuperSeeder, type Downloader, type SuperSeeder } from './super-seeding.ts'
export type { SwarmEffect, SwarmInput } from './types.ts'
