// Works out, from what the group's members announce, who has which block and where each name leads. Every host comes to
// the same result, and believes a member only about addresses in its own blocks.
import type { Address, NodeId, PrivateNetworkRecord } from '../../../protocol/index.ts'
import { ipNumber, type Subnet } from '../../../protocol/input/ipv4.ts'
import { APP_SUBNET_SIZE } from '../drivers/index.ts'
import { blockOf, isBlockOf } from './addresses.ts'

export interface NetworkMember {
  readonly id: NodeId
  readonly name: string
  readonly addresses: readonly Address[]
  /** False while its daemon does not answer. Its apps may still be running. */
  readonly isReachable: boolean
  readonly network: PrivateNetworkRecord
}

/** `hidden`: this host has another route to the member's block. `outside`: the block is not in this host's range. */
export type TopologyFault = 'hidden' | 'outside' | 'same-key'

export interface Topology {
  /** The owner of each block that this host can reach. */
  readonly owners: ReadonlyMap<number, NetworkMember>
  /** The app subnets of each stack that has an app on this host. */
  readonly stacks: ReadonlyMap<string, ReadonlySet<string>>
  /** The instances that get new connections, by name: `APP.STACK.stack` for those stacks, and `NAME.service`. */
  readonly targets: ReadonlyMap<string, readonly string[]>
  /** The members that this host cannot reach, in whole or in part. */
  readonly faults: ReadonlyMap<NetworkMember, TopologyFault>
}

export interface Viewpoint {
  readonly range: Subnet
  /** Whether this host has another route to a block. */
  isHidden(block: number): boolean
  /** The member that has had each WireGuard key so far. It keeps the key if another one announces it too. */
  readonly keyHolders: ReadonlyMap<string, NodeId>
}

/** A name leads to the instances of the best rank that it has. Within a stack, it may lead to one that is starting. */
const RANK = { healthy: 0, starting: 1, lastSeenHealthy: 2, none: 3 } as const

function ownersOf(
  self: NetworkMember,
  members: readonly NetworkMember[],
  { range, isHidden, keyHolders }: Viewpoint,
): Pick<Topology, 'owners' | 'faults'> {
  const faults = new Map<NetworkMember, TopologyFault>()
  const holders = new Map([[self.network.key, self]])
  for (const member of members) {
    const { key } = member.network
    if (!holders.has(key) || (keyHolders.get(key) === member.id && holders.get(key) !== self)) holders.set(key, member)
  }
  const hasApps = ({ network }: NetworkMember, block: number): boolean =>
    network.apps.some(({ subnet }) => blockOf(ipNumber(subnet)) === block)
  const owners = new Map<number, NetworkMember>()
  for (const member of members) {
    const blocks = member.network.blocks.map(ipNumber)
    if (holders.get(member.network.key) !== member) faults.set(member, 'same-key')
    else if (!blocks.every(block => isBlockOf(range, block))) faults.set(member, 'outside')
    // Two halves of a partition may have chosen the same block. A host with apps in it keeps it, and else the lower id.
    else
      for (const block of blocks) {
        const rival = owners.get(block)
        if (rival === undefined || (hasApps(member, block) && !hasApps(rival, block))) owners.set(block, member)
      }
  }
  for (const [block, owner] of owners)
    if (owner !== self && isHidden(block)) {
      owners.delete(block)
      faults.set(owner, 'hidden')
    }
  return { owners, faults }
}

export function topologyOf(self: NetworkMember, others: readonly NetworkMember[], viewpoint: Viewpoint): Topology {
  const members = [self, ...others].sort((a, b) => (a.id < b.id ? -1 : 1))
  const { owners, faults } = ownersOf(self, members, viewpoint)
  const stacks = new Map(self.network.apps.map(({ stack }) => [stack, new Set<string>()]))
  // An app's own name wins over another's alias. Apps with the same alias share it.
  const appNames = new Set(members.flatMap(({ network }) => network.apps.map(({ name, stack }) => `${name}.${stack}`)))
  const best = new Map<string, { rank: number; addresses: string[] }>()
  const offer = (name: string, ifRunning: number, address: string | undefined): void => {
    const rank = address === undefined ? RANK.none : ifRunning
    const known = best.get(name)
    const addresses = address === undefined || rank === RANK.none ? [] : [address]
    if (known === undefined || rank < known.rank) best.set(name, { rank, addresses })
    else if (rank === known.rank) known.addresses.push(...addresses)
  }
  for (const member of members) {
    const owns = (address: string): boolean => owners.get(blockOf(ipNumber(address))) === member
    const rankOf = (isHealthy: boolean, otherwise: number): number =>
      member.isReachable ? (isHealthy ? RANK.healthy : otherwise) : isHealthy ? RANK.lastSeenHealthy : RANK.none
    for (const { stack, name, aliases = [], subnet, address: announced, isHealthy, services } of member.network.apps) {
      if (!owns(subnet) || ipNumber(subnet) % APP_SUBNET_SIZE !== 0) continue
      const address = announced !== undefined && owns(announced) ? announced : undefined
      for (const service of services) offer(`${service.name}.service`, rankOf(service.isHealthy, RANK.none), address)
      stacks.get(stack)?.add(subnet)
      const names = stacks.has(stack) ? [name, ...aliases.filter(alias => !appNames.has(`${alias}.${stack}`))] : []
      for (const each of names) offer(`${each}.${stack}.stack`, rankOf(isHealthy, RANK.starting), address)
    }
  }
  return { owners, stacks, faults, targets: new Map([...best].map(([name, { addresses }]) => [name, addresses])) }
}
