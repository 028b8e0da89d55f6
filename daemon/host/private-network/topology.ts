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

export interface Topology {
  /** The owner of each block. */
  readonly owners: ReadonlyMap<number, NetworkMember>
  /** The app subnets of each stack that has an app on this host. */
  readonly stacks: ReadonlyMap<string, ReadonlySet<string>>
  /** The instances that get new connections, by name: `APP.STACK.stack` for those stacks, and `NAME.service`. */
  readonly targets: ReadonlyMap<string, readonly string[]>
  /** The members with a block outside this host's range. */
  readonly outsiders: readonly NetworkMember[]
}

/** A name leads to the instances of the best rank that it has. Within a stack, it may lead to one that is starting. */
const RANK = { healthy: 0, starting: 1, lastSeenHealthy: 2, none: 3 } as const

export function topologyOf(self: NetworkMember, others: readonly NetworkMember[], range: Subnet): Topology {
  // Two halves of a partition may have chosen the same block. The lower id keeps it, and the other host moves.
  const members = [self, ...others].sort((a, b) => (a.id < b.id ? -1 : 1))
  const owners = new Map<number, NetworkMember>()
  const keys = new Set([self.network.key])
  const outsiders: NetworkMember[] = []
  for (const member of members) {
    if (member !== self && keys.has(member.network.key)) continue
    keys.add(member.network.key)
    const blocks = member.network.blocks.map(ipNumber)
    if (!blocks.every(block => isBlockOf(range, block))) outsiders.push(member)
    else for (const block of blocks) if (!owners.has(block)) owners.set(block, member)
  }

  const stacks = new Map(self.network.apps.map(({ stack }) => [stack, new Set<string>()]))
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
    for (const { stack, name, subnet, address: announced, isHealthy, services } of member.network.apps) {
      if (!owns(subnet) || ipNumber(subnet) % APP_SUBNET_SIZE !== 0) continue
      const address = announced !== undefined && owns(announced) ? announced : undefined
      for (const service of services) offer(`${service.name}.service`, rankOf(service.isHealthy, RANK.none), address)
      stacks.get(stack)?.add(subnet)
      if (stacks.has(stack)) offer(`${name}.${stack}.stack`, rankOf(isHealthy, RANK.starting), address)
    }
  }
  return { owners, stacks, outsiders, targets: new Map([...best].map(([name, { addresses }]) => [name, addresses])) }
}
