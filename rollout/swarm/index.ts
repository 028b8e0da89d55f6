// The decision logic of BitTorrent-style image transfer: chunk selection, request windows, pacing and rate limits. This
// code uses no clock, socket or disk; daemon/images/transfer does the I/O. See docs/internals/image-transfer.md.

export * from './congestion-control.ts'
export * from './delta-bases.ts'
export * from './machine.ts'
export * from './rate-limiter.ts'
export { createSuperSeeder, type Downloader, type SuperSeeder } from './super-seeding.ts'
export type { SwarmEffect, SwarmInput } from './types.ts'
