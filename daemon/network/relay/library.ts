// The relay library uses 1.4 MB of memory, so it is bundled separately and imported on demand. That bundle has its own
// copy of the key decoder, which parses the peer ids in relay messages. This copy must also be restricted to Ed25519.
import '../libp2p/patches/ed25519-only.ts'

export { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
