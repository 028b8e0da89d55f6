// Reachability checks and libp2p's circuit relay v2, for members that cannot be dialled. A relay serves only admitted
// peers and can neither read nor forge their traffic. The library is loaded on first use.
export { isRelayed, needsRelay, parseRelayed, type RelayedAddress } from './address.ts'
export { HOP_PROTOCOL } from './hop.ts'
export { type Relaying, startRelaying } from './relaying.ts'
