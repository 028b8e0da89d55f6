// Peer networking behind the `Network` interface: admitted connections, links, requests, channels and gossip. It treats
// payloads as bytes and asks an `Admission` who belongs to the fleet. Only this folder imports libp2p.
export { addressOf, endpointOf, isLocalHost, parseAddress, primaryEndpoint } from './addresses/address.ts'
export { expandWildcard } from './addresses/advertised.ts'
export { bridgesLast } from './addresses/peer-endpoints.ts'
export { type ExplainedAdmission, RefusedError } from './admission/handshake.ts'
export { withAddressLookup } from './libp2p/addressed.ts'
export { createLibp2pNetwork } from './libp2p/libp2p-network.ts'
export * from './network.ts'
export { needsRelay } from './relay/index.ts'
