import type { PathFault } from './paths.ts'
import type { NetworkMember, TopologyFault } from './topology.ts'

const MAX_NAMED = 5

export type PeerFault = PathFault | TopologyFault

interface Settings {
  readonly port: number
  readonly range: string
  readonly mtu: number
}

const TEXT: Readonly<Record<PeerFault, (names: string, settings: Settings) => string>> = {
  silent: (names, { port }) =>
    `the private network does not reach ${names}; allow UDP port ${port} between the hosts, in at least one direction`,
  'too-large': (names, { mtu }) =>
    `packets of ${mtu} bytes do not reach ${names} over the private network, but small ones do; lower network.mtu in fleetd.yaml on both hosts`,
  hidden: names =>
    `the private network does not reach ${names}, because this host has another route to those addresses; choose another network.range`,
  outside: (names, { range }) =>
    `the private network does not reach ${names}, outside this host's range ${range}; set the same network.range on every host`,
  'same-key': names =>
    `the private network does not reach ${names}, whose WireGuard key another host also uses; delete network.key in its data directory, and restart its fleetd`,
}

export function peerWarnings(faults: ReadonlyMap<NetworkMember, PeerFault | undefined>, settings: Settings): string[] {
  return Object.entries(TEXT).flatMap(([fault, text]) => {
    const names = [...faults].flatMap(([{ name }, found]) => (found === fault ? name : [])).sort()
    const more = names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : ''
    return names.length === 0 ? [] : text(`${names.slice(0, MAX_NAMED).join(', ')}${more}`, settings)
  })
}

export const guardWarning = (cause: string): string =>
  `"nft flush ruleset" would expose this host's private apps, because their guard cannot be loaded: ${cause}; it needs Linux 5.12 and nftables 0.9.9 or later`
