// The relay library is bundled separately and imported on demand, because it costs a daemon 1.4 MB of memory. That
// bundle has its own copy of the key decoder, which parses the peer ids in relay messages, so it must be restricted to
// Ed25519 too.
import '../ed25519-only.ts'

export { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
