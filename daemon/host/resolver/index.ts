// fleetd-resolver makes names under `fleet.` resolve on a host and in its containers. It is a separate program
// (main.ts), so that resolving other names does not depend on the daemon. The daemon imports only this file.
export { DNS_PORT, LOOPBACK_ADDRESS, RESOLVER_ADDRESS } from './address.ts'
export { checkNames, hasResolver, knowsStacks, resolverFlags } from './status.ts'
