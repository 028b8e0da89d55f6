// Peer networking behind the `Network` interface: admitted connections, links, requests, channels and gossip. It treats
// payloads as bytes and asks an `Admission` who belongs to the fleet. Only this folder imports libp2p.
export { addressOf, endpointOf, isLocalHost, parseAddress, primaryEndpoint } from './address.ts'
export { withAddressLookup } from './addressed.ts'
export { expandWildcard } from './advertised.ts'
export { type ExplainedAdmission, RefusedError } from './handshake.ts'
export { createLibp2pNetwork, type Libp2pNetworkOptions } from './libp2p.ts'
export * from './network.ts'
export { bridgesLast } from './peer-endpoints.ts'
export { needsRelay } from './relay/index.ts'
