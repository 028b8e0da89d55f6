// Bundled separately and imported on demand, because it costs a daemon 1.4 MB of memory.
// That bundle has its own copy of the key decoder, which relay messages reach through peer ids.
import '../ed25519-only.ts'

export { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
