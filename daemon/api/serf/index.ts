// Serf's RPC protocol (version 1, msgpack over TCP), so that Serf clients work with fleetd. It keeps no fleet state:
// it validates each request and translates it to a call on SerfBackend.
export type { SerfAnswer, SerfBackend, SerfLogLevel, SerfLogLine, SerfQuery } from './backend.ts'
export { createSerfRpc, type SerfRpc } from './server.ts'
