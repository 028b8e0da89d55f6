// The private network of a group: WireGuard between its hosts, a subnet for each app, and one nftables table that
// isolates stacks and gives names their addresses. The kernel moves the packets, so nothing stops when the daemon does.
// addresses.ts, topology.ts and rules.ts are pure; network.ts applies what they compute.
export { type NetworkConfig, networkSchema } from './config.ts'
export type { LocalView } from './local.ts'
export { openPrivateNetwork, type PrivateNames, type PrivateNetwork, type PrivateNetworkInit } from './network.ts'
