// Bundled separately and imported on demand, because it costs a daemon 1.4 MB of memory.
export { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
